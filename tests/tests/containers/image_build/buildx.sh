# Builds with buildx's container driver. Runs in an empty folder on a node that has busybox:1.
export DOCKER_CONFIG=$PWD/config
unset DOCKER_BUILDKIT
mkdir -p config/cli-plugins app
ln -s "$BUILDX" config/cli-plugins/docker-buildx
# buildx pulls its image, and takes the node's if that fails. No registry has this address.
image=127.0.0.1:1/buildkit:1
docker tag "$(docker load -q -i "$BUILDKIT_ARCHIVE" | awk 'END { print $NF }')" $image

printf '[worker.oci]\nlabels = { "from" = "config-file" }\n' >buildkitd.toml
docker buildx create --name kit --driver docker-container --driver-opt image=$image,default-load=true \
    --buildkitd-config buildkitd.toml --bootstrap
export BUILDX_BUILDER=kit
docker buildx inspect | grep config-file

# BuildKit doesn't see the node's images.
docker export "$(docker create busybox:1)" >app/base.tar
echo hidden >token
cat >app/Dockerfile <<'END'
FROM scratch
ADD base.tar /
RUN --mount=type=secret,id=token wc -c </run/secrets/token >/length
RUN cat /proc/sys/kernel/random/uuid >/stamp
END
docker buildx build --load --secret id=token,src=token -t first app
[ "$(docker run --rm first cat /length)" = 7 ]

# The cache outlives the container's restart, and `docker build` uses the builder too.
docker buildx stop
docker build --secret id=token,src=token -t second app
stamp=$(docker run --rm first cat /stamp)
[ "$(docker run --rm second cat /stamp)" = "$stamp" ]

docker buildx rm kit
[ -z "$(docker ps -aq -f name=buildx)$(docker volume ls -q)" ]
