# Folders, volumes, secrets and the mounts that every container has.
up

see read-only-folder inside app 'cat /site/index.html'
see write-to-a-read-only-folder inside app 'touch /site/new'
echo second >site/index.html
see edit-in-a-read-only-folder inside app 'cat /site/index.html'
inside app 'echo photo >/uploads/photo; echo file >/absolute/file; echo row >/data/rows'
see write-reaches-the-project cat uploads/seed.txt uploads/photo
see write-reaches-an-absolute-path cat /srv/absolute/file
see missing-folder-is-created stat -c '%F %u %a' missing
see other-user-writes-to-roots-folder inside reader 'touch /uploads/other'

see shared-volume inside reader 'cat /data/rows'
see volume-inside-a-folder inside app 'cat /site/cache/rows'
see volume-gets-the-images-files inside app 'ls /bin/busybox'
see owner-of-a-new-volume inside app 'stat -c "%u %a" /data'
see name-of-a-volume docker volume inspect --format '{{.Name}}' mounts_data
mountpoint=$(docker volume inspect --format '{{.Mountpoint}}' mounts_data)
see files-of-a-volume-on-the-server cat "$mountpoint/rows"

see size-of-a-tmpfs inside app 'df -k /scratch | awk "END { print \$2 }"'
see program-on-a-tmpfs inside app 'cp /bin/busybox /scratch/true && /scratch/true || echo refused'
see size-of-shm inside app 'df -k /dev/shm | awk "END { print \$2 }"'
see default-size-of-shm inside reader 'df -k /dev/shm | awk "END { print \$2 }"'
see tmpfs-in-a-read-only-container inside reader 'touch /tmp/file'
see mtab inside app 'grep -c " /data " /etc/mtab'
see dockerenv inside app 'ls /.dockerenv'
see hosts-file-is-writable inside app 'echo "192.0.2.1 added" >>/etc/hosts'

see secret-as-another-user inside reader 'cat /run/secrets/password'
see config inside app 'cat /etc/motd'
see inline-config inside app 'cat /inline'
echo second | tee password.txt >motd.txt
see edited-secret inside app 'cat /run/secrets/password'
see edited-config inside app 'cat /etc/motd'

down
up
see volume-after-down inside app 'cat /data/rows'
