# Compose and bake: two services on one context, and one that builds on another.

project shop <<'END'
FROM busybox:1
ARG WORD
COPY greeting /
RUN --mount=type=secret,id=token echo $(cat /greeting /run/secrets/token) $WORD >/said
CMD ["cat", "/said"]
END
echo hello >greeting; echo dear >token
printf 'FROM base\nRUN echo again >>/said\n' >child
cat >compose.yaml <<'END'
services:
  one: {build: {context: ., args: [WORD=one], secrets: [token]}, network_mode: none}
  two: {build: {context: ., args: [WORD=two]}, network_mode: none}
secrets:
  token: {file: token}
END
ok docker compose up --build
has 'hello dear one' 'hello two'
ok docker compose down

cat >bake.hcl <<'END'
target "first" { args = { WORD = "baked" } }
target "second" {
  dockerfile = "child"
  contexts = { base = "target:first" }
  tags = ["second"]
}
END
ok docker buildx bake -f bake.hcl second
grep -i error "$out" && exit 1
[ "$(docker run --rm second | xargs)" = 'hello baked again' ]

# Compose has `service:` since 2.33.
if printf '2.33\n%s\n' "$(docker compose version --short)" | sort -CV; then
    sed -i 's/^secrets:/  three: {build: {context: ., dockerfile: child, additional_contexts: {base: "service:two"}}}\n&/' compose.yaml
    ok docker compose build
    [ "$(docker run --rm shop-three | xargs)" = 'hello two again' ]
fi
