"""Runs ten revisions of Alembic up and down, twice. At the top, autogenerate must find no difference from the models."""

import pathlib

import sqlalchemy as sa
from alembic import command, config
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

REVISIONS = [
    ("""op.create_table("users", sa.Column("id", sa.Integer, primary_key=True), sa.Column("name", sa.String(20)), sa.Column("age", sa.Text))
    op.execute("INSERT INTO users (name, age) VALUES ('ann', '30')")""", 'op.drop_table("users")'),
    ("""op.create_table("posts", sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("user_id", sa.Integer, sa.ForeignKey("users.id"), nullable=False), sa.Column("state", sa.Enum("draft", "out", name="state")))
    op.execute("INSERT INTO posts (user_id, state) SELECT id, 'out' FROM users")""", 'op.drop_table("posts"); op.execute("DROP TYPE state")'),
    ('op.alter_column("users", "name", type_=sa.String(50), nullable=False)', 'op.alter_column("users", "name", type_=sa.String(20), nullable=True)'),
    ('op.alter_column("users", "age", type_=sa.Integer, postgresql_using="age::integer")', 'op.alter_column("users", "age", type_=sa.Text)'),
    ('op.create_check_constraint("sane", "users", "age BETWEEN 0 AND 150 OR name = \'elf\'")', 'op.drop_constraint("sane", "users")'),
    ("""op.add_column("users", sa.Column("email", sa.Text)); op.execute("UPDATE users SET email = name || '@example.org'")
    op.alter_column("users", "email", nullable=False); op.create_unique_constraint("one_email", "users", ["email"])""", 'op.drop_column("users", "email")'),
    ("""op.drop_constraint("posts_user_id_fkey", "posts")
    op.create_foreign_key("posts_user_id_fkey", "posts", "users", ["user_id"], ["id"], ondelete="CASCADE")""", "pass"),
    ('op.create_index("out", "posts", ["user_id", "id"], postgresql_where=sa.text("id > 0"))', 'op.drop_index("out")'),
    ('op.alter_column("users", "id", type_=sa.BigInteger); op.rename_table("users", "people")',
     'op.rename_table("people", "users"); op.alter_column("users", "id", type_=sa.Integer)'),
    ('op.drop_constraint("posts_pkey", "posts"); op.create_primary_key("posts_pkey", "posts", ["user_id", "id"])',
     'op.drop_constraint("posts_pkey", "posts"); op.create_primary_key("posts_pkey", "posts", ["id"])'),
]

models = sa.MetaData()
sa.Table(
    "people", models, sa.Column("id", sa.BigInteger, primary_key=True), sa.Column("name", sa.String(50), nullable=False),
    sa.Column("age", sa.Integer), sa.Column("email", sa.Text, nullable=False), sa.UniqueConstraint("email", name="one_email"),
    sa.CheckConstraint("age BETWEEN 0 AND 150 OR name = 'elf'", name="sane"),
)
sa.Table(
    "posts", models, sa.Column("user_id", sa.Integer, sa.ForeignKey("people.id", ondelete="CASCADE"), primary_key=True),
    sa.Column("id", sa.Integer, primary_key=True), sa.Column("state", sa.Enum("draft", "out", name="state")),
    sa.Index("out", "user_id", "id", postgresql_where=sa.text("id > 0")),
)

command.init(config.Config("alembic.ini"), "migrations")
for n, (up, down) in enumerate(REVISIONS):
    pathlib.Path(f"migrations/versions/{n}.py").write_text(
        f"import sqlalchemy as sa\nfrom alembic import op\nrevision, down_revision = 'r{n}', {f'r{n - 1}' if n else None!r}\n"
        f"def upgrade():\n    {up}\ndef downgrade():\n    {down}\n"
    )
settings = config.Config("alembic.ini")
settings.set_main_option("sqlalchemy.url", "postgresql+psycopg://")
engine = sa.create_engine("postgresql+psycopg://")
for _ in range(2):
    command.upgrade(settings, "head")
    with engine.connect() as c:
        assert compare_metadata(MigrationContext.configure(c), models) == []
        assert c.exec_driver_sql("SELECT email, age, state FROM people p JOIN posts ON user_id = p.id").all() == [("ann@example.org", 30, "out")]
    command.downgrade(settings, "base")
    assert sa.inspect(engine).get_table_names() == ["alembic_version"]
