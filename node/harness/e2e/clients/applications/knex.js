// Runs knex's migrations up and down, with queries between them.
const assert = require("node:assert/strict");
const knex = require("knex")({ client: "pg", connection: {} });

const migrations = [
  {
    up: (k) => k.schema
      .createTable("users", (t) => {
        t.increments();
        t.string("name", 20).notNullable().unique();
        t.enu("role", ["reader", "writer"]).defaultTo("reader");
        t.timestamps(true, true);
      })
      .createTable("posts", (t) => {
        t.bigIncrements();
        t.integer("user_id").references("users.id").onDelete("CASCADE").index();
        t.enu("state", ["draft", "out"], { useNative: true, enumName: "state" });
        t.jsonb("meta").comment("free form");
        t.string("votes");
      }),
    down: (k) => k.schema.dropTable("posts").dropTable("users").raw("DROP TYPE state"),
  },
  {
    up: (k) => k.schema.alterTable("posts", (t) => {
      t.integer("votes").notNullable().defaultTo(0).alter();
      t.renameColumn("meta", "details");
      t.check("votes >= 0", [], "no_debt");
    }),
    down: (k) => k.schema.alterTable("posts", (t) => t.dropChecks("no_debt")),
  },
];
const migrationSource = { getMigrations: async () => [0, 1], getMigrationName: String, getMigration: async (n) => migrations[n] };

async function main() {
  await knex.migrate.latest({ migrationSource });
  await knex.transaction(async (tx) => {
    const [{ id }] = await tx("users").insert({ name: "ann" }).returning("id");
    await tx("posts").insert([{ user_id: id, state: "out", details: { a: 1 } }, { user_id: id, state: "draft" }]);
  });
  await knex("users").insert({ name: "ann", role: "writer" }).onConflict("name").merge();
  await assert.rejects(knex("users").insert({ name: "bob", role: "king" }), { code: "23514" });
  await assert.rejects(knex("posts").insert({ user_id: 999 }), { code: "23503", constraint: "posts_user_id_foreign" });
  assert.deepEqual(await knex("users").join("posts", "users.id", "user_id").groupBy("role").select("role").count(), [{ role: "writer", count: "2" }]);
  assert.equal((await knex("posts").columnInfo("votes")).type, "integer");
  await knex("users").del();
  assert.deepEqual(await knex("posts"), []);
  await knex.migrate.rollback({ migrationSource }, true);
  assert.equal(await knex.schema.hasTable("users"), false);
}

main().finally(() => knex.destroy());
