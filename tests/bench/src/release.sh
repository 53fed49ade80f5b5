# shellcheck shell=bash
# Writes the storage of a registry with app:old, which is the image in $BASE, and app:new1 to app:new$COUNT. Each of those
# adds three layers of 100 MB that no other has. Prints the bytes of each added layer.
store=registry/docker/registry/v2
app=$store/repositories/app

sum() { sha256sum "$1" | cut -d ' ' -f 1; }
link() { mkdir -p "$1"; printf 'sha256:%s' "$2" >"$1/link"; }

# Stores a file as a blob, and prints its descriptor with this media type.
blob() {
    id=$(sum "$1")
    folder=$store/blobs/sha256/$(printf %.2s "$id")/$id
    mkdir -p "$folder"
    cp "$1" "$folder/data"
    link "$app/_layers/sha256/$id" "$id"
    jq -n --arg type "application/vnd.oci.image.$2" "{mediaType: \$type, digest: \"sha256:$id\", size: $(wc -c <"$1")}"
}

layer() {
    echo "\"sha256:$(sum layer.tar)\"" >>ids
    gzip -1 <layer.tar >layer.gz
    blob layer.gz layer.v1.tar+gzip >>layers
}

tag() {
    tar -xOf "$BASE" "$(tar -xOf "$BASE" manifest.json | jq -r '.[0].Config')" |
        jq --slurpfile ids ids "del(.history) | .rootfs.diff_ids = \$ids | .config.Labels.version = \"${1%[0-9]}\"" >config
    blob config config.v1+json |
        jq --slurpfile layers layers '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", config: ., layers: $layers}' >manifest
    blob manifest manifest.v1+json >/dev/null
    link "$app/_manifests/revisions/sha256/$(sum manifest)" "$(sum manifest)"
    link "$app/_manifests/tags/$1/current" "$(sum manifest)"
}

names=$(tar -xOf "$BASE" manifest.json | jq -r '.[0].Layers[]')
for name in $names; do
    tar -xOf "$BASE" "$name" | gzip -dcf >layer.tar
    layer
done
tag old
mkdir base
cp ids layers base
# Each layer has 1,000 files, which compress to a little more than half.
for image in $(seq "$COUNT"); do
    cp base/* .
    for number in 1 2 3; do
        mkdir "part$number"
        head -c 50000000 /dev/urandom | basenc --base16 -w 0 | split -b 100000 -a 3 - "part$number/"
        tar -cf layer.tar "part$number"
        wc -c <layer.tar
        layer
        rm -r "part$number"
    done
    tag "new$image"
done
echo '{version: "0.1", log: {level: error}, storage: {filesystem: {rootdirectory: /srv/registry}}, http: {addr: ":5000"}}' >registry.yml
