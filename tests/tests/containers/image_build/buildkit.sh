# `docker build` with buildx, and `POST /build?version=2`.

project web <<'END'
FROM busybox:1
ARG LATE=late.txt
COPY src /src
COPY $LATE ü*.txt /
RUN echo to-stderr >&2; test ! -e /src/a.log -a -p /src/pipe -a -u /src/a -a /src/a -ef /src/same
CMD ["cat", "/src/link", "/late.txt", "/über.txt"]
END
mkdir src unused
echo one >src/a; echo two >late.txt; echo three >über.txt; echo '**/*.log' >.dockerignore
chmod u+s src/a; ln src/a src/same; ln -s a src/link; mkfifo src/pipe; touch src/a.log
head -c 100000 /dev/zero | tee src/large >unused/large
ok docker build -t web --label a=b .
has '[5/6] RUN echo' ' to-stderr' 'transferred 100010 bytes' 'naming to docker.io/library/web:latest'
[ "$(docker run --rm web | xargs)" = 'one two three' ]

# Only a changed file is sent again.
ok docker build --iidfile id --label a=b .
has CACHED 'transferred 0 bytes for 7 '
[ "$(cat id)" = "$(docker inspect -f '{{.Id}}' web)" ]
echo four >>src/a
rm src/large
ok docker build -t web .
has 'transferred 9 bytes'
[ "$(docker run --rm web sh -c 'cat /src/same; ls /src' | xargs)" = 'one four a link pipe same' ]

# The other sources of a Dockerfile and a context.
printf 'FROM busybox:1\nCOPY . /c\nRUN test -e /c/src/a.log -a ! -e /c/unused\n' >other
echo unused >other.dockerignore
ok docker build -f other .
id=$(tar cz src other | docker build -q -f other -)
ok docker image inspect "$id"

project options <<'END'
FROM busybox:1 AS replaced
RUN false
FROM busybox:1 AS wanted
ARG WORD
COPY --from=docs note /
COPY --from=replaced /note /second
COPY --from=tools /bin/busybox /third
RUN --mount=type=secret,id=token,required --mount=type=secret,id=absent --mount=from=docs,target=/docs \
    --mount=type=cache,target=/cache \
    test "$WORD $(cat /run/secrets/token /second /docs/note | xargs) $(ulimit -n)" = 'given hidden noted noted 99' && \
    grep gateway /etc/hosts | grep -v 192.0.0.8 && grep '10.1.2.3.fixed' /etc/hosts
FROM busybox:1
RUN false
END
mkdir ../docs; echo noted >../docs/note; echo hidden >../token
options=(--target wanted --build-arg WORD=given --ulimit nofile=99:99 --add-host gateway:host-gateway --add-host fixed:10.1.2.3
    --build-context docs=../docs --build-context replaced=../docs --build-context tools=docker-image://busybox:1)
fails 'the secret token is missing' docker build "${options[@]}" .
has 'Dockerfile:8' '>>> RUN --mount=type=secret'
ok docker build "${options[@]}" --secret id=token,src=../token .
fails 'returned a non-zero code: 1' docker build .
fails 'does not support --output type=local' docker build -o ../files .
fails 'no such file or directory' docker build -f missing .

# The step lists the key in the client's agent, with the machine's ssh-add.
project ssh <<'END'
FROM scratch
COPY root /
RUN --mount=type=ssh,required ["/usr/bin/ssh-add", "-l"]
END
mkdir root
cp --parents -L /usr/bin/ssh-add $(ldd /usr/bin/ssh-add | grep -o '/[^ ]*') root
ssh-keygen -q -t ed25519 -N '' -f ../key
fails 'the SSH agent default is missing' docker build .
ok docker build --ssh default=../key .
has "$(ssh-keygen -lf ../key | cut -d' ' -f2)"

# The client has the credentials for a base image, and for --push.
project private <<<'FROM busybox:1'
echo 'me:$2b$05$e0MYzXyjpJS7Pd0RVvHwHeflys03QYWOgk2EVomcECqax/ZgGUdXC' >../htpasswd
cat >../registry.yml <<END
{version: "0.1", storage: {inmemory: {}}, http: {addr: "127.0.0.1:5000"}, auth: {htpasswd: {realm: test, path: $PWD/../htpasswd}}}
END
OTEL_TRACES_EXPORTER=none docker-registry serve ../registry.yml >/dev/null 2>&1 &
trap "kill $!" EXIT
eventually curl -so /dev/null http://127.0.0.1:5000/
ok docker login -u me --password-stdin 127.0.0.1:5000 <<<secret
ok docker build --push --label private=yes -t 127.0.0.1:5000/base .
ok docker rmi 127.0.0.1:5000/base
echo 'FROM 127.0.0.1:5000/base' >Dockerfile
ok docker build .
ok docker logout 127.0.0.1:5000
fails '>>> FROM 127.0.0.1:5000/base' docker build --pull .

# Ctrl-C ends the step, and leaves no files.
project endless <<'END'
FROM busybox:1
RUN echo started-$((1 + 1)); sleep 1000
END
set -m
docker build -t never . >"$out" 2>&1 &
set +m
eventually grep -q started-2 "$out"
kill -INT -- -$!
wait $! && exit 1
is_clean() { [ -z "$(ls /var/lib/clusterd/build/tmp)$(docker images -q never)" ]; }
eventually is_clean

# dockerode sends the context in the body.
printf 'FROM busybox:1\nRUN touch /posted\n' >Dockerfile
tar c Dockerfile | ok curl -sS --unix-socket "${DOCKER_HOST#unix://}" --data-binary @- 'http://localhost/build?t=posted&version=2'
has moby.image.id
ok docker run --rm posted ls /posted

ok docker buildx du --verbose
has source.local exec.cachemount 'RUN touch /posted'
ok docker system df --verbose
has source.local
fails 'invalid filter' docker builder prune -f --filter color=red
ok docker builder prune -f --filter until=1h
ok docker builder prune -f --filter type=exec.cachemount
[ -z "$(ls /var/lib/clusterd/build/mounts)" ] && [ -n "$(ls /var/lib/clusterd/build/contexts)" ] || exit 1
ok docker builder prune -af
[ -z "$(find /var/lib/clusterd/build/{contexts,steps} -mindepth 1)" ]
ok docker run --rm web
