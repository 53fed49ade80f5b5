from pathlib import Path

from flask import Flask

app = Flask(__name__)


@app.route("/")
def version():
    return Path("version").read_text()
