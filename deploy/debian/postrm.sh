#!/bin/sh
set -e
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi
if [ "$1" = remove ] && [ -d /var/lib/outlast ]; then
    echo "Keeping the data in /var/lib/outlast and the user outlast."
fi
