FROM flask-redis:1
COPY . .
ENTRYPOINT []
CMD ["python3", "-m", "flask", "run", "--host", "0.0.0.0"]
