// Package integration tests DynamoDB's API on whole nodes. Start reading at dynamodb_test.go.
//
// Beside the unit tests of dynamodb, these tests would make Go compile every package between it and node again.
package integration
