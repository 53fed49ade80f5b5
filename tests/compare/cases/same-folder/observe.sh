# Two unrelated projects keep their files in folders of the same name. A script deploys both.
cd bookmarks/docker || exit
up
await get http://127.0.0.1:3000/passwd

cd ../../search/docker || exit
up
see_soon second-project get -o /dev/null http://127.0.0.1:3001/passwd
see_listed first-project get -o /dev/null http://127.0.0.1:3000/passwd
see deploy-names-the-other-folder said /srv/same-folder/bookmarks
