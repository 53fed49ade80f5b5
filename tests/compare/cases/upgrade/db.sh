#!/bin/sh
# A database that needs two seconds to close its files, and does so only for SIGINT.
trap 'sleep 2; echo "closed-$VERSION" >>/out/db; exit' INT
trap 'echo "terminated-$VERSION" >>/out/db; exit' TERM
echo "opened-$VERSION" >>/out/db
sleep 9999 &
wait
