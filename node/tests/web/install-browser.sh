#!/bin/sh
# Installs what drives Debian's Chromium in the tests, and a provider of single sign-on: install-browser.sh <directory>
# These releases run on Debian 12's Node.js 18.
set -eu
mkdir -p "$1"
npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$1" playwright-core@1.60.0 axe-core@4.14.1 oidc-provider@8.8.1
