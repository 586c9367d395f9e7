// Has Sequelize create, use and alter the tables of its models.
const assert = require("node:assert/strict");
const { Sequelize, DataTypes, ForeignKeyConstraintError, UniqueConstraintError } = require("sequelize");

const { PGUSER, PGHOST, PGPORT, PGDATABASE } = process.env;
const db = new Sequelize(`postgres://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`, { logging: false });
const User = db.define("User", {
  name: { type: DataTypes.STRING, allowNull: false, unique: true },
  role: { type: DataTypes.ENUM("reader", "writer"), defaultValue: "reader" },
  tags: DataTypes.ARRAY(DataTypes.TEXT),
});
const Post = db.define("Post", { title: DataTypes.TEXT, meta: DataTypes.JSONB }, { paranoid: true, indexes: [{ fields: ["title"] }] });
const Topic = db.define("Topic", { id: { type: DataTypes.UUID, defaultValue: DataTypes.UUIDV4, primaryKey: true } });
User.hasMany(Post, { onDelete: "CASCADE" });
Post.belongsToMany(Topic, { through: "PostTopics" });

async function main() {
  await db.sync({ force: true });
  const user = await User.create({ name: "ann", tags: ["a"], Posts: [{ title: "one", meta: { n: 1 } }] }, { include: Post });
  await db.transaction(async (transaction) => user.Posts[0].addTopic(await Topic.create({}, { transaction }), { transaction }));
  await assert.rejects(User.create({ name: "ann" }), UniqueConstraintError);
  await assert.rejects(Post.create({ UserId: 999 }), ForeignKeyConstraintError);
  await User.upsert({ name: "ann", role: "writer" });
  await db.sync({ alter: true });
  const found = await User.findAndCountAll({ include: { model: Post, where: { "meta.n": 1 }, include: Topic }, limit: 5 });
  assert.deepEqual(found.rows.map((u) => [u.role, u.tags, u.Posts[0].Topics.length]), [["writer", ["a"], 1]]);
  await user.destroy();
  assert.equal(await Post.count({ paranoid: false }), 0);
  await db.sync({ force: true });
  await db.drop({});
}

main().finally(() => db.close());
