#!/bin/sh
# Creates `venv` in this folder. Then run: venv/bin/python client.py …
set -eu
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check --no-compile "${ROOT:-../../..}/clients/python"
