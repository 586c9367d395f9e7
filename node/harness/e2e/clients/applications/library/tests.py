import uuid

from django.contrib.auth.models import Group, Permission, User
from django.db import IntegrityError, transaction
from django.db.models import Count, Sum
from django.test import TestCase, TransactionTestCase
from django.utils import timezone

from .models import Author, Book


class Admin(TestCase):
    def test_a_user_edits(self) -> None:
        User.objects.create_superuser("root", password="secret")
        self.assertEqual(self.client.post("/admin/login/", {"username": "root", "password": "secret"}).status_code, 302)
        permissions = list(Permission.objects.values_list("pk", flat=True)[:3])
        self.assertEqual(self.client.post("/admin/auth/group/add/", {"name": "staff", "permissions": permissions}).status_code, 302)
        self.assertEqual(Group.objects.get().permissions.count(), 3)
        author = Author.objects.create(name="Austen")
        Book.objects.create(title="Emma", author=author, copies=2)
        self.assertContains(self.client.get("/admin/library/book/"), "20.00")
        self.assertContains(self.client.get("/admin/library/author/?q=aus"), "1 author")
        self.assertEqual(self.client.post(f"/admin/library/author/{author.pk}/delete/", {"post": "yes"}).status_code, 302)
        self.assertFalse(Book.objects.exists())
        self.assertContains(self.client.get("/admin/"), "staff")

    def test_queries(self) -> None:
        now, author = timezone.now(), Author.objects.create(name="Eliot")
        books = Book.objects.bulk_create([Book(title=str(i), author=author, added=now, details={"n": i}) for i in range(5)])
        books[0].readers.add(User.objects.create(username="reader"))
        self.assertEqual(Book.objects.get(details__n=3).added, now)
        self.assertEqual(Book.objects.filter(readers__username__istartswith="READ").count(), 1)
        self.assertEqual(list(Author.objects.annotate(n=Count("book"), s=Sum("book__worth")).values_list("n", "s")), [(5, 50)])
        self.assertFalse(Book.objects.update_or_create(title="1", defaults={"copies": 3})[1])
        with self.assertRaises(IntegrityError), transaction.atomic():
            Author.objects.create(name="ELIOT")
        with self.assertRaises(IntegrityError), transaction.atomic():
            Book.objects.update(price=-1)


class Commits(TransactionTestCase):
    reset_sequences = True

    def test_a_foreign_key_is_checked_at_commit(self) -> None:
        later = uuid.uuid4()
        with transaction.atomic():
            self.assertEqual(Book.objects.create(title="first", author_id=later).pk, 1)
            Author.objects.create(pk=later, name="later")
        with self.assertRaises(IntegrityError):
            Book.objects.create(title="orphan", author_id=uuid.uuid4())
