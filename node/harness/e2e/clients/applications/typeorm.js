// TypeORM: generates and runs two migrations, works with the rows, and reverts.
const assert = require("node:assert/strict");
const {DataSource, EntitySchema, ArrayContains, ILike} = require("typeorm");

const entities = second => [
  new EntitySchema({name: "author", checks: [{expression: `"name" <> ''`}], columns: {
    id: {type: "int", primary: true, generated: true},
    name: {type: "varchar", length: 40, unique: true, comment: "in full"},
    role: {type: "enum", enum: second ? ["reader", "editor", "owner"] : ["reader", "owner"]},
    created: {type: "timestamptz", createDate: true},
    updated: {type: "timestamp", updateDate: true},
    deleted: {type: "timestamp", deleteDate: true, nullable: true},
    version: {type: "int", version: true},
    ...second && {score: {type: "numeric", precision: 6, scale: 2, default: 0}},
  }, relations: {posts: {type: "one-to-many", target: "post", inverseSide: "author", cascade: true}}}),
  new EntitySchema({name: "post", indices: [{columns: ["title", "words"]}], columns: {
    id: {type: "uuid", primary: true, generated: "uuid"},
    title: {type: "text", nullable: second},
    words: {type: "int", default: 0},
    pages: {type: "int", generatedType: "STORED", asExpression: "words / 300"},
    meta: {type: "jsonb", default: {}},
    labels: {type: "text", array: true, default: "{}"},
  }, relations: {
    author: {type: "many-to-one", target: "author", inverseSide: "posts", onDelete: "CASCADE"},
    tags: {type: "many-to-many", target: "tag", joinTable: true, cascade: true},
  }}),
  new EntitySchema({name: "tag", columns: {
    id: {type: "bigint", primary: true, generated: "identity"},
    name: {type: "text", unique: true},
  }}),
];

const migrations = [];
const database = process.env.PGDATABASE;
const open = second => new DataSource({type: "postgres", database, entities: entities(second), migrations}).initialize();

// migrate does what migration:generate and migration:run do. Afterwards TypeORM must find nothing left to change.
async function migrate(second) {
  let source = await open(second);
  const {upQueries, downQueries} = await source.driver.createSchemaBuilder().log();
  const all = queries => async runner => { for (const q of queries) await runner.query(q.query, q.parameters); };
  migrations.push(class { name = `Step170000000000${+second}`; up = all(upQueries); down = all(downQueries.reverse()); });
  await source.destroy();
  source = await open(second);
  await source.runMigrations();
  assert.deepEqual((await source.driver.createSchemaBuilder().log()).upQueries.map(q => q.query), []);
  return source;
}

async function main() {
  let source = await migrate(false);
  await source.getRepository("author").save([
    {name: "ann", role: "owner", posts: [{title: "one", words: 900, labels: ["a"], tags: [{name: "x"}, {name: "y"}]}, {title: "two"}]},
    {name: "bob", role: "reader", posts: [{title: "three", meta: {draft: true}}]},
  ]);
  await source.destroy();
  source = await migrate(true);
  const [authors, posts] = ["author", "post"].map(name => source.getRepository(name));
  const [[ann], count] = await authors.findAndCount({relations: {posts: {tags: true}}, order: {role: "DESC"}, take: 1});
  assert.deepEqual([ann.name, ann.posts.length, count], ["ann", 2, 2]);
  assert.equal((await posts.findOneBy({labels: ArrayContains(["a"]), title: ILike("O%")})).pages, 3);
  await authors.upsert({name: "bob", role: "reader", score: 1.5}, {conflictPaths: ["name"], skipUpdateIfNoValuesChanged: true});
  await assert.rejects(authors.insert({name: "", role: "owner"}), {code: "23514"});
  await source.transaction("SERIALIZABLE", async manager => {
    const bob = await manager.findOne("author", {where: {name: "bob"}, lock: {mode: "pessimistic_write"}});
    await manager.increment("author", {id: bob.id}, "score", 1);
    await manager.softDelete("author", bob.id);
  });
  assert.deepEqual((await authors.find({withDeleted: true, order: {name: "ASC"}})).map(a => a.score), ["0.00", "2.50"]);
  await authors.delete(ann.id);
  assert.equal(await posts.count(), 1);
  await source.undoLastMigration();
  await source.undoLastMigration();
  await source.synchronize(true);
  await source.dropDatabase();
  await source.destroy();
}

main().catch(error => {
  console.error(error.query ?? "", error.stack);
  process.exit(1);
});
