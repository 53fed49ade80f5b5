# service.sh NAME: counts its starts, and exits with the code that is written to /tmp/exit.
rm -f /tmp/exit
mkfifo /tmp/exit
echo start >>"/state/$1"
read -r code </tmp/exit
exit "$code"
