import uuid

from django.contrib.auth.models import User
from django.db import models
from django.db.models.functions import Lower, Now


class Author(models.Model):
    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    name = models.CharField(max_length=50, db_index=True)
    user = models.OneToOneField(User, null=True, blank=True, on_delete=models.SET_NULL)

    class Meta:
        constraints = (models.UniqueConstraint(Lower("name"), name="one_name"),)


class Book(models.Model):
    title = models.CharField(max_length=100)
    author = models.ForeignKey(Author, on_delete=models.CASCADE)
    readers = models.ManyToManyField(User, blank=True)
    copies = models.PositiveIntegerField(default=1)
    price = models.DecimalField(max_digits=6, decimal_places=2, default=10)
    worth = models.GeneratedField(
        expression=models.F("copies") * models.F("price"), output_field=models.DecimalField(max_digits=9, decimal_places=2), db_persist=True
    )
    added = models.DateTimeField(db_default=Now())
    details = models.JSONField(default=dict, blank=True)

    class Meta:
        indexes = (models.Index(fields=["author", "-added"], condition=models.Q(copies__gt=0), name="in_stock"),)
        constraints = (models.CheckConstraint(condition=models.Q(price__gte=0) | models.Q(copies=0), name="has_price"),)
