from celery import shared_task
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage

from .models import Note


@shared_task
def export(note_id):
    note = Note.objects.get(id=note_id)
    default_storage.save(f"note-{note.id}.txt", ContentFile(note.text))
