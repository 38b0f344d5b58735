#!/bin/sh
echo "  --device PATH"
