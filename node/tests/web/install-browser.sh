#!/bin/sh
# Installs what drives Debian's Chromium in the tests: install-browser.sh <directory>
# This release of playwright-core runs on Debian 12's Node.js 18.
set -eu
mkdir -p "$1"
npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$1" playwright-core@1.60.0 axe-core@4.14.1
