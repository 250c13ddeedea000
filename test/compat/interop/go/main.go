// Tests a cluster with etcd's Go client and its helper packages. Usage: `interop ENDPOINTS` (comma-separated).
// Prints one JSON object per case. The cases are described in ../README.md.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Timeout per case, with a margin for loaded machines.
const patience = 60 * time.Second

type scenario struct {
	name string
	run  func(ctx context.Context, client *clientv3.Client) error
}

type outcome struct {
	Case         string  `json:"case"`
	Fault        *string `json:"fault"`
	Milliseconds int64   `json:"milliseconds"`
}

func main() {
	config := clientv3.Config{
		Endpoints:   strings.Split(os.Args[1], ","),
		DialTimeout: patience,
		Logger:      zap.NewNop(),
	}
	scenarios := []scenario{
		{"mutex", mutex},
		{"election", election},
		{"software transactional memory", transactionalMemory},
		{"leasing", leasingCache},
		{"mirror", mirrorPrefix},
		{"ordering", orderedReads},
		{"kubernetes", kubernetesStorage},
		{"naming", namedEndpoints},
		{"namespace", namespaced},
	}
	for _, scenario := range scenarios {
		start := time.Now()
		err := runAlone(scenario, config)
		result := outcome{Case: scenario.name, Milliseconds: time.Since(start).Milliseconds()}
		if err != nil {
			fault := err.Error()
			result.Fault = &fault
		}
		line, _ := json.Marshal(result)
		fmt.Println(string(line))
	}
}

// runAlone runs a case with its own client and converts a panic to an error.
func runAlone(scenario scenario, config clientv3.Config) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client, err := clientv3.New(config)
	if err != nil {
		return err
	}
	defer client.Close()
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("panic: %v", panicked)
		}
	}()
	return scenario.run(ctx, client)
}

// expect returns an error that describes the actual value if an expectation fails.
func expect[T comparable](what string, found, expected T) error {
	if found == expected {
		return nil
	}
	return fmt.Errorf("%s: %v instead of %v", what, found, expected)
}

// first returns the first non-nil error.
func first(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
