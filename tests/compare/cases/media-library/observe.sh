# A media server's folders and variables, as Jellyfin, Sonarr and Immich have them.
mkdir -p 'My Séries' disk/photos library/artwork artwork downloads
echo pilot >'My Séries/Épisode 1.mkv'
echo beach >disk/photos/a.jpg
ln -s disk/photos linked
echo film >downloads/film.mkv
touch -d @1500000000 downloads/film.mkv
chown 1000:1000 downloads/film.mkv
chmod 640 downloads/film.mkv
up
await inside server true

artwork() { inside server 'echo poster >/library/artwork/a.jpg' && cat artwork/a.jpg; }
saved_settings() { inside server 'echo "<port>8097</port>" >/settings.xml' && cat settings.xml; }
imported() { inside server 'mv /downloads/film.mkv "/TV Shows/"' && stat -c '%u %a %Y' 'My Séries/film.mkv'; }
first_process() { inside server "tr '\\0' '\\n' </proc/1/environ | grep '^$1='"; }
# Deploys one more file, and runs a script in its service.
with_file() { COMPOSE_FILE=compose.yaml:$1 up >&2 && COMPOSE_FILE=compose.yaml:$1 inside "$2" "$3"; }

see folder-with-spaces-and-accents inside server 'cat "/TV Shows/Épisode 1.mkv"'
see source-that-is-a-symbolic-link inside server 'cat /photos/a.jpg'
see writable-folder-in-a-read-only-one artwork
see write-to-a-mounted-file saved_settings
see move-between-mounts-keeps-owner-mode-and-time imported
see disk-size-is-that-of-the-library whether prints "$(stat -f -c '%b %S' downloads)" inside server "stat -f -c '%b %S' /downloads"
# Images with PUID create a user at the start, give it the volume, and switch to it.
see user-created-at-the-start inside server 'echo abc:x:1000:1000::/config:/bin/sh >>/etc/passwd && chown abc /config && su abc -c "touch /config/db /tmp/transcode" && stat -c %u /config/db /tmp/transcode'
see script-in-a-volume-runs inside server 'printf "#!/bin/sh\necho plugin\n" >/config/plugin && chmod +x /config/plugin && /config/plugin'

see variable-with-a-dot first_process discovery.type
# shellcheck disable=SC2016 # The container expands the variable.
see variable-with-two-lines inside server 'echo "$WELCOME" | grep -n line'
see nested-default-in-a-url inside server 'env | grep ^DATABASE_URL='

inside server 'mkdir /config/thumbnails && touch /config/thumbnails/small.jpg'
see subpath-of-a-volume with_file subpath.yaml viewer 'ls /thumbnails'
see device-under-another-name with_file device.yaml tuner 'test -c /dev/dvb/tuner0 && head -c 4 /dev/dvb/tuner0 | wc -c'
