# Files that containers share with each other and with the server.
up

# Redis and PHP-FPM are often reached through a socket in a volume, and SQLite depends on locks.
see_soon unix-socket-in-a-volume inside client 'python3 /client.py ask'
see lock-of-another-container inside client 'python3 /client.py lock'

# Paperless waits for a notification of each new scan.
echo scan >consume/scan.pdf
see_soon notification-of-a-new-file inside client 'grep . /shared/arrived'

# Sonarr links a download into the library, instead of copying it.
linked() { inside media 'ln /data/downloads/film /data/media/film' && stat -c %h data/downloads/film; }
see hard-link-in-a-mounted-folder linked

# An image from linuxserver gives its folder to PUID and PGID.
handed_over() { inside media 'chown -R 911:912 /config' && stat -c %u:%g config config/app.conf; }
see owner-on-the-server-after-chown handed_over

see volume-that-is-a-folder-of-the-server inside media 'cat /library/photo'
see owner-and-mode-of-a-tmpfs inside media 'stat -c "%u:%g %a" /transcode'

# A backup container reads the volumes of another.
backed_up() {
    inside media 'echo rows >/cache/db' && inside backup 'cat /cache/db'
}
see volumes-from-another-service backed_up

# An operator restores a backup by copying a folder into a container.
restored() {
    mkdir -p restore/nested && echo restored >restore/nested/dump && chmod 600 restore/nested/dump &&
        cli cp restore shared-files-media-1:/cache/ >&2 &&
        inside media 'cat /cache/restore/nested/dump; stat -c %a /cache/restore/nested/dump'
}
see folder-copied-into-a-volume restored
