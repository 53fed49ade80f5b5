<!doctype html>
<title>Notes</title>
<h1>Hello World!</h1>
<ul>
  <?php foreach ($notes as $note): ?>
    <li><?= htmlspecialchars($note['text']) ?></li>
  <?php endforeach ?>
</ul>
