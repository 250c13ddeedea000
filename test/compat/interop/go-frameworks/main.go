// Services and callers of the frameworks Kratos and go-kit. Usage:
//
//	interop kratos-serve NAME HOST FIRST_SCHEME
//	interop kratos-call NAME
//	interop go-kit ENDPOINT OWN_KEY WATCHED_PREFIX
//
// The Consul client reads its address from the environment.
package main

import (
	"log"
	"os"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	switch args := os.Args[2:]; os.Args[1] {
	case "kratos-serve":
		serveKratos(args[0], args[1], args[2])
	case "kratos-call":
		callWithKratos(args[0])
	case "go-kit":
		runGoKit(args[0], args[1], args[2])
	default:
		log.Fatalf("unknown command %q", os.Args[1])
	}
}
