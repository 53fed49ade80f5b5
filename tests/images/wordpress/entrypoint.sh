#!/bin/sh
# Starts Apache as Docker's official wordpress image does. The first start copies WordPress into the volume.
set -eu

[ "${1:-}" = apache2-foreground ] || exec "$@"

if [ ! -e index.php ] && [ ! -e wp-includes/version.php ]; then
    echo "Copying WordPress to $PWD" >&2
    tar -C /usr/src/wordpress -c $(ls -A /usr/src/wordpress) | tar -x
    [ "$(id -u)" != 0 ] || chown www-data: .
fi
if [ ! -s wp-config.php ] && env | grep -q ^WORDPRESS_; then
    sed "s/RANDOM_SEED/$(head -c 32 /dev/urandom | sha256sum | cut -d' ' -f1)/" wp-config-docker.php >wp-config.php
    [ "$(id -u)" != 0 ] || chown www-data: wp-config.php
fi
exec "$@"
