from django.core.cache import cache
from django.http import JsonResponse
from django.shortcuts import render
from django.views.decorators.csrf import csrf_exempt

from .models import Note
from .tasks import export


def index(request):
    count = cache.get_or_set("count", Note.objects.count, 10)
    return render(request, "index.html", {"count": count, "notes": Note.objects.order_by("-id")[:10]})


@csrf_exempt
def notes(request):
    if request.method == "POST":
        note = Note.objects.create(text=request.POST["text"])
        export.delay(note.id)
        return JsonResponse({"id": note.id}, status=201)
    return JsonResponse(list(Note.objects.values_list("text", flat=True)), safe=False)
