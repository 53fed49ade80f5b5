# syntax=docker/dockerfile:1
ARG TAG=1
FROM busybox:${TAG} AS base
SHELL ["/bin/sh", "-exc"]
RUN echo 'app:x:12:34::/:/bin/sh' >>/etc/passwd; mkdir /real; ln -s /real /link; touch /gone
ONBUILD ENV TRIGGERED=yes

FROM base AS unused
RUN false

FROM scratch AS data
COPY . /

FROM base
ARG WORD=default
WORKDIR /app
COPY --from=data --link / context/
COPY --chown=app --chmod=750 *.txt /link/
COPY --parents --exclude=*.md src/ kept/
ADD pack.tar.gz unpacked
COPY <<EOF note
"$WORD"
EOF
RUN --mount=source=src,target=/mnt/src,rw --mount=type=tmpfs,target=/memory \
    rm /gone /mnt/src/a; touch /memory/a
RUN --network=none <<EOF
#!/bin/sh -ex
test "$TRIGGERED $(cat note)" = 'yes "given"'
test "$(echo $(ls -A context))" = 'a.txt keep.log pack.tar.gz src'
test "$(stat -c '%u:%g %a' /real/a.txt)" = '12:34 750'
test "$(ls kept/src)" = a
test -f unpacked/src/b.md
test ! -e /gone -a ! -e /memory -a ! -e /mnt/src
test ! -e /sys/class/net/eth0
EOF
USER app
ENV WORD=$WORD
CMD echo $WORD $(id -u) $PWD
