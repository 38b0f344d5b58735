//go:build tests

package main

// These imports keep the dependencies of the client's tests in go.mod.
import (
	_ "github.com/aerospike/aerospike-client-go/v8"
	_ "github.com/onsi/ginkgo/v2"
	_ "github.com/onsi/gomega"
)
