# Instructions whose result is easy to get wrong. Each RUN checks the result that Docker has with BuildKit.

project cases <<'END'
FROM busybox:1 AS base
ENV MODE=prod V=1
RUN mkdir -p /p /c && touch /p/f /c/x && chown -R 5:5 /p && chmod 750 /p

FROM scratch AS owned
COPY --chown=root:root a.txt /
COPY --chown=7:root b.txt /

# A name may repeat, and then means the last stage.
FROM base AS base
RUN touch /second

FROM base AS checks
SHELL ["/bin/sh", "-exc"]
COPY --from=base /second /again

# Only the content of a folder is copied.
COPY private /app
COPY --from=base /p /copied
COPY --chown=3 --parents private/ /parents/
RUN test "$(stat -c '%a %u:%g' /app /copied /copied/f /parents/private | xargs)" = '755 0:0 755 0:0 644 5:5 700 3:3'

# The later of ENV and ARG wins.
ARG MODE
ARG V=2
ENV V=$V A=x$1y
ARG V TARGETSTAGE
RUN test "$MODE $V $A $TARGETSTAGE" = 'dev 2 xy checks'

# Without --parents, ** is *.
COPY **/*.txt /flat/
COPY d/** /q/
COPY --parents d/**/*.md /deep/
RUN test "$(find /flat /q /deep -type f | sort | xargs)" = '/deep/d/e/f.md /flat/c.txt /q/c.txt /q/f.md'

# Archives: files with holes, and a file in place of a folder.
RUN mkdir -p /unpacked/a.txt/x
ADD --keep-git-dir=false sparse-*.tar plain.tar /unpacked/
COPY holes /
RUN cd /unpacked; test -f a.txt; for format in 0.0 0.1 1.0; do cmp $format /holes; done

# A folder that an exception keeps has its own mode, and a pipe is copied.
COPY . /all
COPY --exclude=d --exclude=!d/e . /some
RUN test "$(stat -c %a /all/open /some/d | xargs) $(ls /all/open)" = '777 775 kept' -a -p /all/pipe

COPY --from=owned / /owned
RUN test "$(stat -c %u:%g /owned/* | xargs)" = '0:0 7:0'
RUN --mount=type=ssh --network="none" test ! -S "$SSH_AUTH_SOCK" -a ! -e /sys/class/net/eth0
RUN --mount=type=cache,from=base,source=/c,target=/seeded,sharing=Locked,ro=1 test -f /seeded/x; ! touch /seeded/y
RUN

USER 1000
WORKDIR /a/b
RUN test "$(stat -c %u:%g /a /a/b | xargs)" = '1000:1000 1000:1000'; cat /app/c
END
mkdir -p d/e private open
touch a.txt b.txt d/c.txt d/e/f.md private/c open/kept open/ignored
chmod 700 private; chmod 777 open; chmod 775 d; mkfifo pipe
printf 'open\n!open/kept\n' >.dockerignore
echo start >holes; truncate -s 1M holes; echo end >>holes; truncate -s 2M holes
for format in 0.0 0.1 1.0; do
    tar -cSf sparse-$format.tar --format=posix --sparse-version=$format --transform s/holes/$format/ holes
done
tar cf plain.tar a.txt

ok docker build -t cases --build-arg MODE=dev .
[ "$(docker run --rm cases sh -c 'echo $MODE $V')" = 'prod 2' ]
# The same context as an archive results in the same image.
[ "$(clusterctl build -q --build-arg MODE=dev .)" = "$(docker inspect -f '{{.Id}}' cases)" ]
