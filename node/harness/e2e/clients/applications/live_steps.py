"""The migrations of the shop that live.py runs, in their order."""

from django.conf import settings
from django.contrib.postgres import operations as postgres
from django.db import migrations, models

CUSTOMERS = 200


def batches(orders, first, last):
    size = min(10_000, settings.ROWS // 10)
    for start in range(first, last + 1, size):
        yield orders.filter(id__range=(start, min(start + size - 1, last)))


def backfill(apps, _):
    """Gives a customer to the newest fifth of the loaded orders, and a channel to those that old code has placed."""
    orders = apps.get_model("shop", "Order").objects
    for batch in batches(orders, settings.ROWS * 4 // 5 + 1, settings.ROWS):
        batch.update(customer_id=models.F("id") % CUSTOMERS + 1, total=models.F("total") + 1)
    orders.filter(id__gt=settings.ROWS, channel=None).update(channel="web")


def prune(apps, _):
    """Deletes the oldest orders with their notes."""
    for batch in batches(apps.get_model("shop", "Order").objects, 1, settings.ROWS // 50):
        batch.delete()


STEPS = {
    "initial": [
        migrations.CreateModel("Order", [
            ("id", models.AutoField(primary_key=True)),
            ("reference", models.CharField(max_length=30)),
            ("total", models.IntegerField()),
            ("address", models.TextField()),
        ]),
        migrations.CreateModel("Note", [
            ("name", models.CharField(max_length=30, primary_key=True)),
            ("order", models.ForeignKey("shop.Order", models.CASCADE)),
        ]),
    ],
    "defaults": [
        migrations.AddField("order", "paid", models.BooleanField(db_default=False)),
        migrations.AddField("order", "priority", models.IntegerField(null=True, db_default=3)),
        # Django drops this default again, so the orders of the old code get NULL.
        migrations.AddField("order", "channel", models.CharField(max_length=10, null=True, default="web")),
    ],
    "index": [postgres.AddIndexConcurrently("order", models.Index(fields=["total"], name="order_total"))],
    "unique": [migrations.RunSQL(
        ["CREATE UNIQUE INDEX CONCURRENTLY order_reference ON shop_order (reference)",
         "ALTER TABLE shop_order ADD CONSTRAINT order_reference UNIQUE USING INDEX order_reference"],
        state_operations=[
            migrations.AddConstraint("order", models.UniqueConstraint(fields=["reference"], name="order_reference"))],
    )],
    "check": [postgres.AddConstraintNotValid(
        "order", models.CheckConstraint(condition=models.Q(total__gte=0), name="order_positive"))],
    "validate": [postgres.ValidateConstraint("order", "order_positive")],
    "foreign_key": [migrations.AddField("order", "customer", models.ForeignKey("auth.User", models.PROTECT, null=True))],
    "backfill": [migrations.RunPython(backfill)],
    "prune": [migrations.RunPython(prune)],
    "big_key": [migrations.AlterField("order", "id", models.BigAutoField(primary_key=True))],
}


def migration(step):
    """Returns the class that the file of a migration exports."""
    before = [("auth", "0012_alter_user_first_name_max_length"), *(("shop", name) for name in STEPS)]

    class Migration(migrations.Migration):
        dependencies = (before[list(STEPS).index(step)],)
        operations = STEPS[step]
        atomic = step not in ("index", "unique", "backfill", "prune")

    return Migration
