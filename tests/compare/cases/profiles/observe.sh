# The project's .env chooses the application. Another profile is optional.
answers_on() { get -o /dev/null "http://127.0.0.1:$1/passwd"; }

up
see_soon active-profile answers_on 3000
see inactive-profile answers_on 3001
see deploy-names-the-inactive-profile said tracing

up --profile tracing
see_soon profile-of-the-option answers_on 3001
see_listed profile-that-the-option-replaces answers_on 3000
