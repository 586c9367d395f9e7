// Package integration tests SQL and the protocol servers on whole nodes. It has only tests, whose files begin with their
// subject: sql, session (package sqlsession), pgwire, dynamodb or prometheus. They share one package, because each test
// binary with a node takes seconds to link. Start reading at TestAnswers and pgwire_transcript_test.go.
package integration
