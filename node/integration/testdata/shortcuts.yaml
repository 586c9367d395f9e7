# The work that each fast path is for. BenchmarkShortcuts runs it; the types shortcutRow and step describe the members.
data:
  users: # one row in each partition
    - cql: CREATE TABLE users (id int PRIMARY KEY, name text, city int, age int, score double, note text)
    - {cql: "INSERT INTO users (id, name, city, age, score, note) VALUES (?, ?, ?, ?, ?, ?)", times: 50, batch: 1000, values: [0, 0, 100, 97]}
    - post: /v1/flush
  indexes:
    - cql: CREATE TABLE people (id int PRIMARY KEY, name text, city int, age int)
    - cql: CREATE INDEX ON people (city)
    - cql: CREATE INDEX ON people (age)
    - {cql: "INSERT INTO people (id, name, city, age) VALUES (?, ?, ?, ?)", times: 30, batch: 1000, values: [0, 0, 30, 29]}
    - post: /v1/flush
  view:
    - cql: CREATE TABLE members (id int PRIMARY KEY, name text, city int)
    - cql: CREATE MATERIALIZED VIEW by_city AS SELECT * FROM members WHERE city IS NOT NULL AND id IS NOT NULL PRIMARY KEY (city, id)
    - {cql: "INSERT INTO members (id, name, city) VALUES (?, ?, ?)", times: 10, batch: 1000, values: [0, 0, 500]}
    - post: /v1/flush
  events: # 50 partitions of 1,000 rows
    - cql: CREATE TABLE events (p int, c int, kind int, amount double, a text, b text, PRIMARY KEY (p, c))
    - {cql: "INSERT INTO events (p, c, kind, amount, a, b) VALUES (?, ?, ?, ?, ?, ?)", times: 50, batch: 1000, values: [50, 0, 97]}
    - post: /v1/flush
  far: # most rows are on other nodes
    - cql: "CREATE KEYSPACE far WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
    - cql: CREATE TABLE far.events (p int, c int, kind int, amount double, a text, b text, PRIMARY KEY (p, c))
    - {cql: "INSERT INTO far.events (p, c, kind, amount, a, b) VALUES (?, ?, ?, ?, ?, ?)", times: 50, batch: 1000, values: [50, 0, 97]}
    - cql: CREATE TABLE far.kinds (id int PRIMARY KEY, name text)
    - {cql: "INSERT INTO far.kinds (id, name) VALUES (?, ?)", times: 97}
    - post: /v1/flush
  inbox: # for writes
    - cql: CREATE TABLE inbox (p int, c int, a int, b text, d double, e text, PRIMARY KEY (p, c))
    - cql: "CREATE TABLE samples (host int, at timestamp, v double, PRIMARY KEY (host, at)) WITH series = {}"
  queue: # 5,000 deleted rows before the live ones
    - cql: CREATE TABLE queue (p int, c int, v text, PRIMARY KEY (p, c))
    - {cql: "INSERT INTO queue (p, c, v) VALUES (1, ?, ?)", times: 6, batch: 1000}
    - {cql: "DELETE FROM queue WHERE p = 1 AND c = ?", times: 5, batch: 1000}
    - post: /v1/flush
  ranges: # 1,000 range tombstones in one partition
    - cql: CREATE TABLE ranges (p int, c int, d int, v text, PRIMARY KEY (p, c, d))
    - {cql: "DELETE FROM ranges WHERE p = 1 AND c = ? AND d < 0", times: 10, batch: 100}
    - {cql: "INSERT INTO ranges (p, c, d, v) VALUES (1, ?, 1, ?)", times: 10, batch: 100}
    - post: /v1/flush
  overwritten: # each row has a version in an SSTable, and a newer one in the memtable
    - cql: CREATE TABLE overwritten (p int, c int, a int, b text, d double, e text, PRIMARY KEY (p, c))
    - {cql: "INSERT INTO overwritten (p, c, a, b, d, e) VALUES (1, ?, ?, ?, ?, ?)", times: 10, batch: 1000}
    - post: /v1/flush
    - {cql: "UPDATE overwritten SET a = ?, b = ? WHERE p = 1 AND c = ?", times: 10, batch: 1000}
  ordered:
    - cql: CREATE TABLE ordered (k int PRIMARY KEY, v text) WITH ordered = true
    - {cql: "INSERT INTO ordered (k, v) VALUES (?, ?)", times: 20, batch: 1000}
    - post: /v1/flush
  history:
    - cql: CREATE TABLE past (k int PRIMARY KEY, v text) WITH history = '1h'
    - {cql: "INSERT INTO past (k, v) VALUES (?, ?)", times: 2000, values: [1000]}
  vectors:
    - cql: CREATE TABLE exact (id int PRIMARY KEY, v vector<float, 128>)
    - cql: CREATE INDEX ON exact (v) USING 'sai'
    - {cql: "INSERT INTO exact (id, v) VALUES (?, ?)", times: 50, batch: 200}
    - post: /v1/flush
  many vectors:
    - cql: CREATE TABLE near (id int PRIMARY KEY, v vector<float, 128>)
    - {cql: "INSERT INTO near (id, v) VALUES (?, ?)", times: 150, batch: 200}
    - cql: "CREATE INDEX ON near (v) USING 'sai' WITH OPTIONS = {'exact_rows': '10000'}"
    - post: /v1/flush
  series: # 20 hosts with a point every 10 s
    - cql: "CREATE TABLE cpu (host int, at timestamp, v double, PRIMARY KEY (host, at)) WITH series = {}"
    - cql: >-
        INSERT INTO cpu (host, at, v) SELECT h, CAST(1700000000000 + 10000 * g AS timestamp), (g * 7919 + h) % 1000 / 10.0
        FROM generate_series(1, 20) h, generate_series(1, 10000) g
    - post: /v1/flush
    - post: /v1/compact
  tagged:
    - cql: "CREATE TABLE tagged (tags frozen<map<text, text>>, at timestamp, v double, PRIMARY KEY (tags, at)) WITH series = {}"
    - {cql: "INSERT INTO tagged (tags, at, v) VALUES ({'host': ?, 'dc': 'a'}, ?, ?)", times: 40, batch: 1000, values: [1000]}
    - post: /v1/flush
  shop:
    - sql: CREATE TABLE customers (id int PRIMARY KEY, name text, country text, balance int)
    - sql: INSERT INTO customers SELECT g, 'customer ' || g, 'country ' || g % 25, g % 1000 FROM generate_series(0, 4999) g
    - sql: CREATE TABLE countries AS SELECT DISTINCT country AS name FROM customers
    - sql: CREATE TABLE orders (id int PRIMARY KEY, customer int, status text, quantity int, price numeric(12, 2), at timestamp, note text)
    - sql: >-
        INSERT INTO orders SELECT g, g * 31 % 5000, 'status ' || g % 7, g % 50, g * 13 % 10000 / 100.0,
        timestamp '2024-01-01' + g * interval '61 seconds', md5(g::text) FROM generate_series(0, 99999) g
    - post: /v1/flush
  sorted:
    - sql: CREATE TABLE posts (id int PRIMARY KEY, author int, score int, title text)
    - sql: INSERT INTO posts SELECT g, g % 100, g * 7919 % 20000, md5(g::text) FROM generate_series(0, 19999) g
    - sql: CREATE INDEX ON posts (author, score)
    - sql: CREATE INDEX ON posts (score)
    - post: /v1/flush
  accounts:
    - sql: CREATE TABLE accounts (id int PRIMARY KEY, branch int, balance bigint, name text)
    - sql: INSERT INTO accounts SELECT g, g % 10, 0, 'name ' || g FROM generate_series(0, 4999) g
    - sql: CREATE TABLE plain (id int PRIMARY KEY, a int, b text) WITH (transactional_mode = off)
    - sql: CREATE TABLE scores (id int PRIMARY KEY, score int, name text)
    - sql: CREATE INDEX ON scores (score)
  files: # need shop
    - {sql: "COPY (SELECT * FROM orders WHERE id < 20000) TO STDOUT", file: orders.txt}
    - {sql: "COPY (SELECT * FROM orders WHERE id < 20000) TO STDOUT (FORMAT csv, HEADER)", file: orders.csv}
    - sql: >-
        CREATE TABLE copied (id int PRIMARY KEY, customer int, status text, quantity int, price numeric(12, 2), at timestamp, note text)
        WITH (transactional_mode = off)
    - cql: CREATE TABLE loaded (id int PRIMARY KEY, customer int, status text, quantity int, price double, at timestamp, note text)
  articles:
    - {sql: "COPY (SELECT g, repeat(md5(g::text), 30) FROM generate_series(1, 5000) g) TO STDOUT", file: articles.txt}
    - sql: CREATE TABLE articles (id int PRIMARY KEY, body text) WITH (transactional_mode = off)
  large:
    - cql: CREATE TABLE large (id int PRIMARY KEY, a vector<float, 128>, b vector<float, 128>)
    - {cql: "INSERT INTO large (id, a, b) VALUES (?, ?, ?)", times: 1500, batch: 200, values: [0, 0, 99991]}
    - post: /v1/flush
    - post: /v1/compact
  bulk:
    - sql: CREATE TABLE bulk (id int PRIMARY KEY, a int, b text)
  items:
    - dynamodb: >-
        CreateTable {"TableName":"items","BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],
        "AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}]}
    - times: 500
      dynamodb: >-
        PutItem {"TableName":"items","Item":{"id":{"S":"user $KEY"},"name":{"S":"Ada Lovelace"},"email":{"S":"ada@example.com"},
        "street":{"S":"12 St James's Square"},"city":{"S":"London"},"visits":{"N":"$KEY"},"plan":{"S":"professional"},
        "about":{"S":"Wrote the first published program for the Analytical Engine, and saw that it could do more than calculate."}}}
  source:
    - {cluster: source, cql: "CREATE TABLE moved (id int PRIMARY KEY, name text, city int, age int, score double, note text)"}
    - {cluster: source, cql: "INSERT INTO moved (id, name, city, age, score, note) VALUES (?, ?, ?, ?, ?, ?)", times: 20, batch: 1000}
  backup:
    - cql: CREATE TABLE saved (p int, c int, kind int, amount double, a text, b text, PRIMARY KEY (p, c))
    - {cql: "INSERT INTO saved (p, c, kind, amount, a, b) VALUES (?, ?, ?, ?, ?, ?)", times: 30, batch: 1000, values: [1000]}
    - command: backup $DIR/backups k.saved --host $HOST

rows:
  # Reads in CQL
  - {shortcut: single-key, needs: [events], cql: "SELECT a FROM events WHERE p = ? AND c = ?", times: 3000, values: [50, 1000]}
  - {shortcut: count-in-place, needs: [events], cql: "SELECT count(*) FROM events"}
  - {shortcut: column-picking, needs: [events], cql: "SELECT kind, amount, a FROM events"}
  - {shortcut: row-layouts, needs: [events], cql: "SELECT * FROM events"}
  - {shortcut: row-cache, needs: [users], cql: "SELECT * FROM users WHERE id = ?", times: 3000, values: [1000]}
  - {shortcut: equal-rows, needs: [events], cql: "SELECT * FROM events WHERE p = ? AND kind = 3 ALLOW FILTERING", times: 200, values: [50]}
  - {shortcut: one-part, needs: [view], cql: "SELECT * FROM by_city WHERE city = ?", times: 500, values: [100]}
  - {shortcut: unchanged-rows, needs: [view], cql: "SELECT * FROM by_city WHERE city = ?", times: 500, values: [100]}
  - {shortcut: async-read, needs: [users], cql: "SELECT * FROM users WHERE id = ?", times: 3000, values: [1000]}
  - {shortcut: own-read, needs: [shop], sql: "SELECT * FROM customers WHERE id = $1", times: 1000, values: [1000]}
  - {shortcut: replica-limits, needs: [events], cql: "SELECT * FROM events WHERE p = ? LIMIT 10", times: 200, values: [50]}
  - {shortcut: first-row-only, needs: [events], cql: "SELECT DISTINCT p FROM events", times: 5, serial: true}
  - {shortcut: dead-runs, needs: [queue], cql: "SELECT * FROM queue WHERE p = 1 LIMIT 1", times: 50, serial: true}
  - {shortcut: header-cache, needs: [ranges], cql: "SELECT * FROM ranges WHERE p = 1 AND c = ?", times: 200, values: [1000]}
  - {shortcut: index, needs: [indexes], cql: "SELECT * FROM people WHERE city = ?", times: 3, values: [30]}
  - {shortcut: index-intersection, needs: [indexes], cql: "SELECT * FROM people WHERE city = ? AND age = ? ALLOW FILTERING", times: 20, values: [30, 29]}
  - {shortcut: tag-filter, needs: [tagged], cql: "SELECT * FROM tagged WHERE tags['host'] = ?", times: 3, values: [1000]}
  - {shortcut: vector-sketches, needs: [vectors], cql: "SELECT id FROM exact ORDER BY v ANN OF ? LIMIT 10", times: 5, serial: true}
  - {shortcut: only-rows, needs: [ordered], cql: "SELECT * FROM ordered WHERE k < 20000 ORDER BY k DESC"}
  - {shortcut: past-rows, needs: [history], cql: "SELECT * FROM past AS OF SYSTEM TIME '$NOW' WHERE k = ?", times: 2000, values: [1000]}
  - {shortcut: whole-fragments, needs: [overwritten], cql: "SELECT * FROM overwritten WHERE p = 1", times: 2, serial: true}

  # Queries in SQL
  - {shortcut: filter-pushdown, needs: [shop], times: 2, sql: "SELECT * FROM customers c JOIN countries n ON n.name = c.country WHERE c.balance = 7"}
  - {shortcut: aggregate-pushdown, needs: [shop], times: 5, sql: "SELECT status, sum(quantity) FROM orders GROUP BY status"}
  - {shortcut: top-pushdown, needs: [shop], times: 5, sql: "SELECT * FROM orders ORDER BY customer DESC, id LIMIT 10"}
  - {shortcut: key-lookup, needs: [shop], times: 20, values: [5000], sql: "SELECT * FROM orders WHERE id IN ($1, 7)"}
  - {shortcut: index-order, needs: [sorted], times: 20, sql: "SELECT * FROM posts ORDER BY score DESC LIMIT 10"}
  - {shortcut: only-term, needs: [sorted], before: [sql: DROP INDEX IF EXISTS titles], sql: "CREATE INDEX titles ON posts (title)"}
  - {shortcut: one-row, needs: [shop], times: 1000, values: [1000], sql: "SELECT * FROM customers WHERE id = $1"}
  - {shortcut: quiet-tables, needs: [sorted], times: 200, values: [100], sql: "SELECT * FROM posts WHERE author = $1 ORDER BY score LIMIT 5"}
  - {shortcut: hash-join, needs: [shop], times: 1, sql: "SELECT count(*) FROM customers c JOIN countries n ON n.name = c.country"}
  - {shortcut: integer-keys, needs: [shop], times: 5, sql: "SELECT c.country, sum(o.quantity) FROM orders o JOIN customers c ON c.id = o.customer GROUP BY 1"}
  - {shortcut: semi-join, needs: [shop], times: 3, sql: "SELECT * FROM countries n WHERE EXISTS (SELECT 1 FROM customers WHERE country = n.name)"}
  - {shortcut: bloom-filter, needs: [shop], times: 5, sql: "SELECT max(o.note), sum(o.price) FROM orders o JOIN customers c ON c.id = o.customer WHERE c.country = 'country 3'"}
  - {shortcut: column-cache, needs: [shop], times: 1, sql: "SELECT status, sum(quantity) FROM orders GROUP BY status"}
  - {shortcut: zone-maps, needs: [shop], times: 20, sql: "SELECT min(quantity), max(at) FROM orders"}
  - {shortcut: dictionary, needs: [shop], times: 2, sql: "SELECT count(*) FROM orders WHERE status ILIKE '%US 3%' OR quantity = 1"}
  - {shortcut: small-codes, needs: [shop], times: 5, sql: "SELECT status, count(*) FROM orders GROUP BY status"}
  - {shortcut: packed-groups, needs: [shop], times: 10, sql: "SELECT status, sum(price), avg(quantity), count(*) FROM orders WHERE quantity < 45 GROUP BY status"}
  - {shortcut: fixed-point, needs: [shop], times: 3, sql: "SELECT sum(price * (1 - price)), sum(price * quantity) FROM orders"}
  - {shortcut: compare-in-place, needs: [shop], times: 10, sql: "SELECT count(*) FROM orders WHERE quantity < 24 AND customer BETWEEN 100 AND 900"}
  - {shortcut: few-keys, needs: [shop, sorted], times: 100, values: [100], sql: "SELECT p.title, c.name FROM posts p JOIN customers c ON c.id = p.id / 4 WHERE p.author = $1 AND p.score < 2000"}
  - {shortcut: few-rows, needs: [shop], times: 300, values: [5000], sql: "SELECT * FROM orders WHERE id IN ($1, 7, 8, 9) AND quantity > 1 ORDER BY at LIMIT 3"}
  - {shortcut: plain-limit, needs: [shop], times: 50, sql: "SELECT id FROM orders LIMIT 20 OFFSET 50000"}
  - {shortcut: sort-top, needs: [shop], times: 2, sql: "SELECT note FROM orders ORDER BY note LIMIT 10"}
  - {shortcut: group-arrays, needs: [shop], times: 3, sql: "SELECT customer, sum(quantity), count(*), max(at) FROM orders GROUP BY 1 ORDER BY 2 LIMIT 1"}
  - {shortcut: window-frames, needs: [shop], times: 1, sql: "SELECT max(s) FROM (SELECT sum(balance) OVER (ORDER BY id ROWS 200 PRECEDING) s FROM customers) t"}
  - {shortcut: one-call, needs: [shop], times: 2, sql: "SELECT count(*) FROM (SELECT unnest(ARRAY[id, balance, 1]) FROM customers) t"}
  - shortcut: long-case # as Django's bulk_update writes it
    needs: [accounts]
    times: 10
    sql: >-
      UPDATE accounts SET balance = CASE WHEN id = 0 THEN 0 WHEN id = 1 THEN 1 WHEN id = 2 THEN 2 WHEN id = 3 THEN 3 WHEN id = 4 THEN 4
      WHEN id = 5 THEN 5 WHEN id = 6 THEN 6 WHEN id = 7 THEN 7 WHEN id = 8 THEN 8 WHEN id = 9 THEN 9 WHEN id = 10 THEN 0 WHEN id = 11 THEN
      1 WHEN id = 12 THEN 2 WHEN id = 13 THEN 3 WHEN id = 14 THEN 4 WHEN id = 15 THEN 5 WHEN id = 16 THEN 6 WHEN id = 17 THEN 7 WHEN id =
      18 THEN 8 WHEN id = 19 THEN 9 WHEN id = 20 THEN 0 WHEN id = 21 THEN 1 WHEN id = 22 THEN 2 WHEN id = 23 THEN 3 WHEN id = 24 THEN 4
      WHEN id = 25 THEN 5 WHEN id = 26 THEN 6 WHEN id = 27 THEN 7 WHEN id = 28 THEN 8 WHEN id = 29 THEN 9 WHEN id = 30 THEN 0 WHEN id = 31
      THEN 1 WHEN id = 32 THEN 2 WHEN id = 33 THEN 3 WHEN id = 34 THEN 4 WHEN id = 35 THEN 5 WHEN id = 36 THEN 6 WHEN id = 37 THEN 7 WHEN
      id = 38 THEN 8 WHEN id = 39 THEN 9 WHEN id = 40 THEN 0 WHEN id = 41 THEN 1 WHEN id = 42 THEN 2 WHEN id = 43 THEN 3 WHEN id = 44 THEN
      4 WHEN id = 45 THEN 5 WHEN id = 46 THEN 6 WHEN id = 47 THEN 7 WHEN id = 48 THEN 8 WHEN id = 49 THEN 9 WHEN id = 50 THEN 0 WHEN id =
      51 THEN 1 WHEN id = 52 THEN 2 WHEN id = 53 THEN 3 WHEN id = 54 THEN 4 WHEN id = 55 THEN 5 WHEN id = 56 THEN 6 WHEN id = 57 THEN 7
      WHEN id = 58 THEN 8 WHEN id = 59 THEN 9 WHEN id = 60 THEN 0 WHEN id = 61 THEN 1 WHEN id = 62 THEN 2 WHEN id = 63 THEN 3 WHEN id = 64
      THEN 4 WHEN id = 65 THEN 5 WHEN id = 66 THEN 6 WHEN id = 67 THEN 7 WHEN id = 68 THEN 8 WHEN id = 69 THEN 9 WHEN id = 70 THEN 0 WHEN
      id = 71 THEN 1 WHEN id = 72 THEN 2 WHEN id = 73 THEN 3 WHEN id = 74 THEN 4 WHEN id = 75 THEN 5 WHEN id = 76 THEN 6 WHEN id = 77 THEN
      7 WHEN id = 78 THEN 8 WHEN id = 79 THEN 9 WHEN id = 80 THEN 0 WHEN id = 81 THEN 1 WHEN id = 82 THEN 2 WHEN id = 83 THEN 3 WHEN id =
      84 THEN 4 WHEN id = 85 THEN 5 WHEN id = 86 THEN 6 WHEN id = 87 THEN 7 WHEN id = 88 THEN 8 WHEN id = 89 THEN 9 WHEN id = 90 THEN 0
      WHEN id = 91 THEN 1 WHEN id = 92 THEN 2 WHEN id = 93 THEN 3 WHEN id = 94 THEN 4 WHEN id = 95 THEN 5 WHEN id = 96 THEN 6 WHEN id = 97
      THEN 7 WHEN id = 98 THEN 8 WHEN id = 99 THEN 9 END WHERE id BETWEEN 0 AND 99
  - {shortcut: chunk-scan, needs: [series], times: 1, serial: true, cql: "SELECT host, avg(v) FROM cpu c WHERE v > 10 GROUP BY host"}
  - {shortcut: rollups, needs: [series], times: 10, serial: true, cql: "SELECT host, avg(v), max(v) FROM cpu c GROUP BY host"}
  - {shortcut: last-point, needs: [series], times: 10, serial: true, cql: "SELECT DISTINCT ON (host) * FROM cpu c ORDER BY host, at DESC"}

  - {shortcut: kept-plans, needs: [users], times: 1000, unprepared: true, cql: "SELECT name FROM users WHERE id IN (1, 2)"}
  - {shortcut: shapes, needs: [users], times: 1000, unprepared: true, values: [5000], cql: "SELECT * FROM users WHERE id = $KEY"}

  # Writes
  - {shortcut: repeated-inserts, needs: [inbox], cql: "INSERT INTO inbox (p, c, a, b, d, e) VALUES (?, ?, ?, ?, ?, ?)", times: 20, batch: 200, values: [1]}
  - {shortcut: point-batches, needs: [inbox], cql: "INSERT INTO samples (host, at, v) VALUES (?, ?, ?)", times: 10, batch: 500, values: [500]}
  - {shortcut: sole-replica, needs: [accounts], times: 300, values: [5000], sql: &update "UPDATE accounts SET balance = balance + 1 WHERE id = $1"}
  - {shortcut: one-write, needs: [accounts], times: 300, values: [5000], sql: *update}
  - {shortcut: cql-writes, needs: [inbox], database: k, times: 500, values: [0, 0], sql: "INSERT INTO inbox (p, c, a) VALUES (2, $1, $2)"}
  - shortcut: plain-parameters # as an ORM inserts many rows
    needs: [accounts]
    times: 30
    values: [0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]
    sql: >-
      INSERT INTO plain VALUES ($1::int * 20 + 0, $2, $3), ($4::int * 20 + 1, $5, $6), ($7::int * 20 + 2, $8, $9), ($10::int * 20 + 3,
      $11, $12), ($13::int * 20 + 4, $14, $15), ($16::int * 20 + 5, $17, $18), ($19::int * 20 + 6, $20, $21), ($22::int * 20 + 7, $23,
      $24), ($25::int * 20 + 8, $26, $27), ($28::int * 20 + 9, $29, $30), ($31::int * 20 + 10, $32, $33), ($34::int * 20 + 11, $35, $36),
      ($37::int * 20 + 12, $38, $39), ($40::int * 20 + 13, $41, $42), ($43::int * 20 + 14, $44, $45), ($46::int * 20 + 15, $47, $48),
      ($49::int * 20 + 16, $50, $51), ($52::int * 20 + 17, $53, $54), ($55::int * 20 + 18, $56, $57), ($58::int * 20 + 19, $59, $60)
  - {shortcut: whole-terms, needs: [accounts], times: 100, values: [0, 0], sql: "INSERT INTO scores VALUES (-1 - $1, $2, 'name')"}
  - {shortcut: filled-tables, needs: [shop], before: [sql: DROP TABLE IF EXISTS made], sql: "CREATE TABLE made AS SELECT * FROM orders WHERE id < 10000"}
  - {shortcut: usual-get-item, needs: [items], times: 300, values: [500], dynamodb: 'GetItem {"TableName":"items","Key":{"id":{"S":"user $KEY"}}}'}
  - {shortcut: plain-strings, needs: [items], times: 5, dynamodb: 'Scan {"TableName":"items"}'}

  # Bulk data
  - {shortcut: copy-lines, needs: [articles], before: [sql: TRUNCATE articles], sql: COPY articles FROM STDIN, file: articles.txt}
  - {shortcut: iso-timestamps, needs: [shop, files], before: [sql: TRUNCATE copied], sql: COPY copied FROM STDIN, file: orders.txt}
  - {shortcut: plain-lines, needs: [shop, files], <<: &load {before: [cql: TRUNCATE loaded], command: "load $DIR/orders.csv --table k.loaded --host $HOST"}}
  - {shortcut: plain-fields, needs: [shop, files], <<: *load}
  - {shortcut: plain-numbers, needs: [shop, files], <<: *load}
  - {shortcut: whole-rows, needs: [source], before: [cql: DROP TABLE IF EXISTS moved], command: "import $SOURCE $HOST --only k.moved"}
  - {shortcut: kept-columns, needs: [backup], before: [cql: DROP TABLE IF EXISTS restored], command: "restore $DIR/backups k.saved --as k.restored --host $HOST"}
  - {shortcut: plain-cells, needs: [overwritten], cql: "SELECT * FROM overwritten WHERE p = 1", times: 1, serial: true}
  - {shortcut: new-rows, needs: [bulk], <<: &bulk {before: [sql: TRUNCATE bulk], sql: "INSERT INTO bulk SELECT g, g % 100, 'row ' || g FROM generate_series(1, 200000) g"}}
  - {shortcut: layer-files, needs: [bulk], <<: *bulk}
  - {shortcut: sole-timestamp, needs: [bulk], <<: *bulk}
  - {shortcut: vector-index, needs: [many vectors], cql: "SELECT id FROM near ORDER BY v ANN OF ? LIMIT 10", times: 20, serial: true}

  # Three nodes
  - {shortcut: omit-dead, cluster: three, needs: [queue], cql: "SELECT * FROM queue WHERE p = 1 LIMIT 1", times: 10, serial: true}
  - {shortcut: clipped-headers, cluster: three, needs: [ranges], without: [row-cache], cql: "SELECT * FROM ranges WHERE p = 1 AND c = ? AND d = 1", times: 100, values: [1000]}
  - {shortcut: read-ahead, cluster: three, needs: [users], delay: 5ms, cql: "SELECT * FROM users WHERE id IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16)"}
  - {shortcut: scan-rounds, cluster: three, needs: [far], cql: "SELECT * FROM far.kinds", times: 10, serial: true}
  - {shortcut: replica-columns, cluster: three, needs: [far], cql: "SELECT kind FROM far.events"}
  - {shortcut: replica-filters, cluster: three, needs: [far], cql: "SELECT * FROM far.events WHERE kind = 3 ALLOW FILTERING"}
  - {shortcut: replica-aggregates, cluster: three, needs: [far], cql: "SELECT p, sum(kind), max(a) FROM far.events GROUP BY p"}
  - {shortcut: batched-changes, cluster: three, needs: [accounts], times: 1, sql: "UPDATE accounts SET balance = balance + 1 WHERE branch < 2"}
  - {shortcut: quorum-columns, cluster: three, needs: [shop], times: 1, sql: "SELECT status, sum(quantity) FROM orders GROUP BY status"}
  - {shortcut: join-pushdown, cluster: three, needs: [far], times: 3, serial: true, cql: "SELECT k.name, sum(e.amount) FROM far.events e JOIN far.kinds k ON k.id = e.kind GROUP BY 1"}
  - {shortcut: shuffle, cluster: three, needs: [shop], times: 1, sql: "SELECT count(*) FROM orders a JOIN orders b ON a.note = b.note"}

  # A store of over 256 MiB, whose single rows are read past the block cache
  - {shortcut: point-get, cluster: source, needs: [large], cql: "SELECT * FROM large WHERE id = ?", times: 1000, values: [300000]}
