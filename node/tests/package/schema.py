"""Checks the JSON Schema of site files with another implementation, and with a YAML 1.1 parser: schema.py SCHEMA"""

import json
import sys
from pathlib import Path

import jsonschema
import yaml

schema = json.loads(sys.argv[1])
jsonschema.Draft202012Validator.check_schema(schema)
validator = jsonschema.Draft202012Validator(schema)

imported = [path.read_text().split("---\n")[0] for path in Path("site/fixtures").glob("*.expect")]
shown = [Path(page).read_text().split("```yaml\n")[1].split("```")[0] for page in ("../README.md", "../deploy/docs/setup/site-file.md")]
assert len(imported) == 5
for text in imported + shown:
    validator.validate(yaml.safe_load(text))
for wrong in ("defaults: {bmc: {password: s3cret}}", "hosts: [{nmae: a}]", "settings: {suspect_after: 4}"):
    assert not validator.is_valid(yaml.safe_load(wrong)), wrong
