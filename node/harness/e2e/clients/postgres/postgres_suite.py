"""Uses psycopg, SQLAlchemy and Django on the PostgreSQL port. TestClients in node/harness/e2e runs it and reads its output."""

import contextlib
import datetime
import decimal
import sys
import traceback

import django
import django.conf
import django.db.models
import psycopg
import sqlalchemy as sa
from psycopg.types.json import Jsonb
from sqlalchemy import orm

LOGIN = f"ann@{sys.argv[1]}:15435/shop"  # the port is clientsPostgresPort
URL = "postgresql://" + LOGIN
ENGINE = sa.create_engine("postgresql+psycopg://" + LOGIN, isolation_level="AUTOCOMMIT")
AT = datetime.datetime(2024, 1, 31, 23, 30, tzinfo=datetime.UTC)


def equal(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"got {got!r}, want {want!r}")


def create_and_reflect() -> None:
    with psycopg.connect(URL, autocommit=True) as c:
        c.execute("CREATE SCHEMA shop")
        c.execute("""CREATE TABLE "Orders" (id int, at timestamptz, item varchar(20) DEFAULT 'tea', total numeric(8,2),
            tags text[], doc jsonb, wait interval, PRIMARY KEY (id, at))""")
        c.execute('CREATE INDEX by_item ON "Orders" (item)')
    table = sa.Table("Orders", sa.MetaData(), autoload_with=ENGINE)
    equal(
        [f"{c.name} {c.type.compile(ENGINE.dialect)}" for c in table.columns],
        ["id INTEGER", "at TIMESTAMP WITH TIME ZONE", "item VARCHAR(20)", "total NUMERIC(8, 2)", "tags TEXT[]",
         "doc JSONB", "wait INTERVAL"],
    )
    equal([c.name for c in table.primary_key], ["id", "at"])
    equal([index.name for index in table.indexes], ["by_item"])


def values_come_back() -> None:
    row = (1, AT, "a\\b", decimal.Decimal("4.50"), ["x", "y,z"], {"a": [1, None]}, datetime.timedelta(days=1, seconds=5))
    with psycopg.connect(URL, autocommit=True) as c:
        c.execute('INSERT INTO "Orders" VALUES (%s, %s, %s, %s, %s, %s, %s)', (*row[:5], Jsonb(row[5]), row[6]))
        for binary in False, True:
            equal(c.execute('SELECT * FROM "Orders" WHERE id = ANY(%s)', ([1, 2],), binary=binary).fetchall(), [row])


def copy_update_and_fetch_in_parts() -> None:
    with psycopg.connect(URL, autocommit=True) as c:
        with c.cursor().copy('COPY "Orders" (id, at, total) FROM STDIN') as copy:
            for i in range(100, 400):
                copy.write_row((i, AT, 1))
        equal(c.execute('UPDATE "Orders" SET total = total + 1 WHERE id >= %s', (390,)).rowcount, 10)
    with psycopg.connect(URL) as c, c.cursor("parts") as cursor:
        cursor.execute("""SELECT total FROM "Orders" WHERE item = 'tea'""")
        equal(sum(total for (total,) in cursor), 310)


def group_by_local_day() -> None:
    with psycopg.connect(URL, options="-c TimeZone=Europe/Berlin") as c:
        days = c.execute("""SELECT to_char(date_trunc('day', at), 'YYYY-MM-DD'), count(*) FROM "Orders" GROUP BY 1""")
        equal(days.fetchall(), [("2024-02-01", 301)])


def errors_have_their_classes() -> None:
    with psycopg.connect(URL) as c:
        try:
            c.execute("SELECT * FROM missing")
        except psycopg.errors.UndefinedTable:
            return
    raise AssertionError("a missing table was read")


def sqlalchemy_orm_with_its_defaults() -> None:
    class Base(orm.DeclarativeBase):
        pass

    class User(Base):
        __tablename__ = "users"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        email: orm.Mapped[str] = orm.mapped_column(unique=True)
        visits: orm.Mapped[int] = orm.mapped_column(default=0)

    engine = sa.create_engine("postgresql+psycopg://" + LOGIN)
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session:
        ann, bob = User(email="ann"), User(email="bob")
        session.add_all([ann, bob])
        session.commit()
        ann.visits += 1
        session.delete(bob)
        session.commit()
        session.add_all([User(email="cy"), User(email="ann")])
        try:
            session.commit()
        except sa.exc.IntegrityError:
            session.rollback()
        equal([(user.email, user.visits) for user in session.scalars(sa.select(User))], [("ann", 1)])


def django_with_its_defaults() -> None:
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "USER": "ann", "HOST": sys.argv[1], "PORT": 15435}
    django.conf.settings.configure(DATABASES={"default": database})
    django.setup()
    models = django.db.models

    class Book(models.Model):
        title = models.CharField(max_length=50, unique=True)
        copies = models.PositiveIntegerField(default=1)
        added = models.DateTimeField(auto_now_add=True)

        class Meta:
            app_label = "library"

    with django.db.connection.schema_editor() as editor:
        editor.create_model(Book)
    Book.objects.bulk_create([Book(title="a"), Book(title="b")])
    equal(Book.objects.get_or_create(title="c")[1], True)
    equal(Book.objects.filter(title="a").update(copies=models.F("copies") + 1), 1)
    Book.objects.get(title="b").delete()
    with contextlib.suppress(django.db.IntegrityError), django.db.transaction.atomic():
        Book.objects.create(title="d")
        Book.objects.create(title="a")
    equal(list(Book.objects.order_by("title").values_list("title", "copies")), [("a", 2), ("c", 1)])


for check in (
    create_and_reflect, values_come_back, copy_update_and_fetch_in_parts, group_by_local_day, errors_have_their_classes,
    sqlalchemy_orm_with_its_defaults, django_with_its_defaults,
):
    print("check", check.__name__)
    try:
        check()
        print("ok")
    except (AssertionError, psycopg.Error, sa.exc.SQLAlchemyError, django.db.Error) as e:
        traceback.print_exc()
        print("fail", " ".join(repr(e).split()))
print("end")
