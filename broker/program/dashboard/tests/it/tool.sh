#!/bin/sh
# Stands in for node and npm in the tests of the build. It runs in the copy of the sources.
set -e
PATH=/usr/bin:/bin
case $1 in
  --version) cat ../node-version ;;
  ci) echo "$2" >>../installs && rm -rf node_modules && mkdir node_modules ;;
  run) cp -R src dist ;;
esac
