import unittest

from app import app


class Page(unittest.TestCase):
    def test_answers(self):
        self.assertEqual(app.test_client().get("/").status_code, 200)
