// Package oracle tests that SQL gives PostgreSQL's answers. It contains only tests.
//
// The files in testdata hold statements with the answers of a real PostgreSQL 15: those in cases are written by hand,
// and those in calls are generated. The tests replay both without a PostgreSQL. With one, they can record the answers
// and compare any number of newly generated calls:
//
//	go test ./query/sql/oracle -run TestCases -postgres 127.0.0.1 -record
//	go test ./query/sql/oracle -run TestGeneratedCalls -postgres 127.0.0.1 -v
//
// That PostgreSQL must trust the user postgres and use the locale C.UTF-8. The tests replace its schemas that are named
// oracle_*. Start reading at TestCases, then TestGeneratedCalls.
package oracle
