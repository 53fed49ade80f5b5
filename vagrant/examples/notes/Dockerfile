FROM python:3.13-slim
RUN pip install flask gunicorn psycopg2-binary
WORKDIR /app
COPY . .
USER nobody
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "app:app"]
