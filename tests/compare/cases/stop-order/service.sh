# service.sh NAME SECONDS: takes so long to stop, and then makes a last request to the database.
finish() {
    sleep "$2"
    if [ "$1" = app ] && timeout 5 wget -qO /dev/null http://db/passwd; then echo saved >>/state/last-write; fi
    echo "$1:$3" >>/state/stops
    exit
}
trap 'finish "$1" "$2" TERM' TERM
trap 'finish "$1" "$2" INT' INT
httpd -h /etc
echo "$1" >>/state/starts
sleep 9999 &
wait
