//go:build !race && !invariants

package core_test

const checkedBuild = false
