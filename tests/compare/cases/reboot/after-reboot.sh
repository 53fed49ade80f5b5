answers_on() { get_outside -o /dev/null "http://$SERVER:$1/passwd"; }

see_soon published-port answers_on 3000
see_soon other-service-by-name inside web 'timeout 5 wget -qO /dev/null http://db/passwd'
settle
see named-volume inside web 'cat /data/file'
see anonymous-volume inside web 'cat /anonymous/file'
see mounted-file inside web 'cat /settings.json'
see secret inside web 'cat /run/secrets/password'
see file-outside-volumes inside web 'cat /tmp/file'
see runs-of-a-completed-helper inside web 'wc -l </data/migrations'
see stopped-service answers_on 3001
see_listed service-without-restart answers_on 3002
