"""A list of notes. `python app.py` migrates its database."""
import os
from contextlib import closing

import flask
import psycopg2

TITLE = "Notes"
app = flask.Flask(__name__)


def query(statement, *values):
    with closing(psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=5)) as db, db, db.cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.fetchall() if cursor.description else []


@app.get("/")
def show():
    notes = [text for text, in query("select text from notes order by id")]
    return flask.Response("\n".join([TITLE, *notes, ""]), mimetype="text/plain")


@app.post("/")
def add():
    query("insert into notes (text) values (%s)", flask.request.form["text"])
    return "", 201


if __name__ == "__main__":
    query("create table if not exists notes (id serial primary key, text text not null)")
