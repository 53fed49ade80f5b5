# The restart policies, and the files that a restart keeps.
up
end_with() {
    await has_lines 1 "state/$1"
    # The container may end before the command has returned.
    inside "$1" "echo $2 >/tmp/exit" || true
}
starts() { wc -l <"state/$1"; }

inside always 'echo kept | tee /tmp/file >/anonymous/file'
end_with always 0
end_with on-failure 1
end_with never 1
end_with unset 1
end_with unset-exits 0
await has_lines 2 state/always
await has_lines 2 state/on-failure
settle

await inside always true
see starts-with-always starts always
see starts-with-on-failure starts on-failure
see starts-with-no starts never
see_listed starts-without-restart-after-a-crash starts unset
see_listed starts-without-restart-after-exit-0 starts unset-exits
see anonymous-volume-after-an-exit inside always 'cat /anonymous/file'
see file-outside-volumes-after-an-exit inside always 'cat /tmp/file'

inside on-failure 'echo kept >/tmp/file'
restart on-failure
await has_lines 3 state/on-failure
await inside on-failure true
see file-outside-volumes-after-a-restart inside on-failure 'cat /tmp/file'
