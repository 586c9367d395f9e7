//go:build race || invariants

package core_test

// checkedBuild says that the build spends allocations on checks.
const checkedBuild = true
