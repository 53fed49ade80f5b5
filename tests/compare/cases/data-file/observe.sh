# An application keeps its data in one mounted file, while another service has a bad release.
up
inside app 'echo order-1 >>/app.db; touch /tmp/first-container'
see write-reaches-the-project cat app.db

up
see unchanged-deploy-keeps-the-container inside app 'test -e /tmp/first-container'

inside app 'echo order-2 >>/app.db'
WEB_COMMAND=no-such-program see bad-release up
await inside app true
see rows-after-the-bad-release inside app 'cat /app.db'
see_listed service-of-the-bad-release get -o /dev/null http://127.0.0.1:3000/passwd

inside app 'echo order-3 >>/app.db'
WEB_COMMAND='httpd -f -h /tmp' up
see rows-after-the-next-release inside app 'cat /app.db'
see rows-in-the-project cat app.db
