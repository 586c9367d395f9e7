// Package planted runs the tests against injected bugs, and shows which test caught each. A bug that none catches is a
// missing test. The bugs are patches in testdata/bugs, and are compiled in with an overlay. The package has only tests.
// Start reading at patch_test.go, and then at TestPlanted:
//
//	go test ./node/harness/sim/planted -timeout 0 -v -run TestPlanted -bug all
package planted
