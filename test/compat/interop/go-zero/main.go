// Registers an address with go-zero's publisher, as a zrpc server does, and deregisters on SIGTERM.
// Usage: interop ENDPOINTS SERVICE ADDRESS
package main

import (
	"log"
	"os"
	"strings"

	"github.com/zeromicro/go-zero/core/discov"
)

func main() {
	publisher := discov.NewPublisher(strings.Split(os.Args[1], ","), os.Args[2], os.Args[3])
	if err := publisher.KeepAlive(); err != nil {
		log.Fatal(err)
	}
	// go-zero handles SIGTERM itself: it revokes the lease and then ends the process.
	select {}
}
