package node_test

import (
	"strings"
	"testing"
)

// These tests change a bucket's tables by statements.

func TestS3UploadWithoutItsChunksIsNotCompleted(t *testing.T) {
	c, db := openS3(t)
	upload := "/b-1/k?uploadId=" + xmlText(c.want("200", "POST /b-1/k?uploads", "").body, "UploadId")
	etag := c.want("200", "PUT "+upload+"&partNumber=1", "data").header.Get("Etag")
	list := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
	c.want("200", "PUT /b-1/k", "earlier")

	db.Exec("DROP TABLE s3.b_1__chunks") // as a DeleteBucket that was interrupted leaves it
	c.want("500 InternalError", "POST "+upload, list)
	c.want("200", "PUT /b-1", "")
	c.want("400 InvalidPart", "POST "+upload, list)
	c.wantObject("/b-1/k", "earlier")

	c.want("200", "PUT "+upload+"&partNumber=1", "data")
	c.want("200", "POST "+upload, list)
	c.wantObject("/b-1/k", "data")
}

func TestS3CreateBucketDuringItsDeletion(t *testing.T) {
	c, db := openS3(t)
	db.Exec("UPDATE s3.b_1 SET closing = 0x01 WHERE shard = 0; DROP TABLE s3.b_1__chunks") // the first steps of a deletion
	c.want("409 OperationAborted", "PUT /b-1", "")
	db.Exec("DROP TABLE s3.b_1")
	c.want("200", "PUT /b-1", "")
}

func TestS3DamagedRecordCanBeReplaced(t *testing.T) {
	c, db := openS3(t)
	for _, fix := range []struct{ route, outcome string }{{"PUT /b-1/a", "200"}, {"DELETE /b-1/a", "204"}} {
		c.want("200", "PUT /b-1/a", noise(20<<10)) // the key a is in shard 0
		db.Exec("UPDATE s3.b_1 SET size = 5 WHERE shard = 0 AND kind = 'object' AND key = 'a' AND id = '' AND number = 0")
		c.want("500 InternalError", "GET /b-1/a", "")
		c.want(fix.outcome, fix.route, "")
	}
	wantS3Rows(t, db, "SELECT count(*) AS n FROM s3.b_1 WHERE kind = 'garbage'", `"n":2}`)
}

func TestS3NamesATableWithOtherColumns(t *testing.T) {
	c, db := openS3(t)
	wantNamed := func(table string, reply s3Reply) {
		t.Helper()
		if !strings.Contains(reply.body, "the table "+table+" does not have") {
			t.Errorf("the error does not name %s: %s", table, reply.body)
		}
	}
	db.Exec("CREATE TABLE s3.b_2 (k int PRIMARY KEY)")
	wantNamed("s3.b_2", c.want("404 NoSuchBucket", "GET /b-2/k", ""))

	db.Exec("DROP TABLE s3.b_1__chunks; CREATE TABLE s3.b_1__chunks (k int PRIMARY KEY)")
	wantNamed("s3.b_1__chunks", c.want("409 OperationAborted", "PUT /b-1", ""))
	db.Exec("DROP TABLE s3.b_1__chunks")
	c.want("200", "PUT /b-1", "")
}

func TestS3ColumnsOfABucketCannotBeDroppedOrRenamed(t *testing.T) {
	c, db := openS3(t)
	content := noise(20 << 10)
	c.want("200", "PUT /b-1/k", content)
	db.Exec("ALTER TABLE s3.b_1 ADD note text")
	web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
	for _, statement := range []string{
		`"ALTER TABLE s3.b_1 DROP parts"`,
		`"ALTER TABLE s3.b_1 DROP (note, data)"`,
		`"ALTER TABLE s3.b_1 DROP COLUMN size CASCADE", "language": "sql"`,
		`"ALTER TABLE s3.b_1__chunks DROP data"`,
		`"ALTER TABLE s3.b_1__chunks ALTER data CHECK NOT NULL"`,
		`"ALTER TABLE s3.b_1__chunks ALTER COLUMN crc32c SET NOT NULL", "language": "sql"`,
		`"ALTER TABLE s3.b_1 RENAME shard TO other"`,
		`"ALTER TABLE s3.b_1__chunks RENAME COLUMN number TO n", "language": "sql"`,
	} {
		reply := web.stream("POST /v1/query", strings.NewReader(`{"cql": `+statement+`}`), "Content-Type: application/json")
		if !strings.Contains(reply.body, "an S3 bucket") {
			t.Errorf("%s: %s", statement, reply.body)
		}
	}
	c.wantObject("/b-1/k", content)
	db.Exec("ALTER TABLE s3.b_1 DROP note; CREATE TABLE s3.own (k int PRIMARY KEY, parts blob); ALTER TABLE s3.own DROP parts")
}

func TestS3BucketThatAViewReadsIsNotDeleted(t *testing.T) {
	c, db := openS3(t)
	db.Exec("DROP KEYSPACE s3; CREATE SCHEMA s3")
	c.want("200", "PUT /b-1", "")
	for _, table := range []string{"b_1", "b_1__chunks"} {
		db.Exec("CREATE VIEW s3.v AS SELECT number FROM s3." + table)
		c.want("400 InvalidRequest", "DELETE /b-1", "")
		c.want("200", "PUT /b-1/k", noise(20<<10)) // it has kept its chunks
		c.want("204", "DELETE /b-1/k", "")
		db.Exec("DROP VIEW s3.v")
	}
	c.want("204", "DELETE /b-1", "")
}
