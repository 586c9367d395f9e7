// Package values tests every type through every interface, with edge values, in a keyspace, a schema and a database.
// It has only tests. Start reading at TestEveryTypeThroughEveryInterface.
//
// Every writer has to store the bytes that a CQL driver stores, and every reader has to give those bytes back. So each
// writer agrees with each reader, without a run for each pair. An interface may refuse a value, or warn, only if
// testdata/refusals.golden lists that. After a deliberate change, run the test with -rewrite and review the difference.
package values
