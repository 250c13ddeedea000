// Timing, and the CPU time and memory of the server processes. Linux only.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"
)

func milliseconds(duration time.Duration) float64 { return float64(duration) / 1e6 }

func clockMs(clock int32) float64 {
	var now unix.Timespec
	expect(unix.ClockGettime(clock, &now) == nil, "failed to read clock %d: a server has exited", clock)
	return float64(now.Nano()) / 1e6
}

// monotonicMs reads the clock of Node's process.hrtime, so that times can be compared between processes.
func monotonicMs() float64 { return clockMs(unix.CLOCK_MONOTONIC) }

func serverPids() (list []int) {
	for text := range strings.FieldsFuncSeq(*pids, func(c rune) bool { return c == ',' }) {
		list = append(list, must(strconv.Atoi(text)))
	}
	return list
}

// serverCpuMs reads the clocks that clock_getcpuclockid(3) names. /proc has a resolution of only 10 ms.
func serverCpuMs() (sum float64) {
	for _, pid := range serverPids() {
		sum += clockMs(int32(^pid<<3 | 2))
	}
	return sum
}

// serverMemoryMib returns the highest value of a field of /proc/PID/status among the servers.
func serverMemoryMib(field string) (highest float64) {
	for _, pid := range serverPids() {
		_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))), field+":")
		highest = max(highest, must(strconv.ParseFloat(strings.Fields(rest)[0], 64))/1024)
	}
	return highest
}

// untilServersIdle waits for deferred work, such as a flush or a garbage collection, for up to two seconds.
func untilServersIdle() {
	const sample = 40 * time.Millisecond
	for deadline := time.Now().Add(2 * time.Second); time.Now().Before(deadline); {
		before := serverCpuMs()
		time.Sleep(sample)
		if serverCpuMs()-before < milliseconds(sample)/10 {
			return
		}
	}
}

// observe runs `do` between two idle states of the servers, and adds their CPU time and peak memory to its figures.
func observe(do func() result) result {
	stopProbe := func(result) {}
	if *hasProbe {
		stopProbe = startProbe()
	} else {
		untilServersIdle()
	}
	var rssMib, anonymousMib float64
	isDone := make(chan bool)
	go func() {
		for ticks := time.Tick(20 * time.Millisecond); ; {
			rssMib, anonymousMib = max(rssMib, serverMemoryMib("VmRSS")), max(anonymousMib, serverMemoryMib("RssAnon"))
			select {
			case <-isDone:
				return
			case <-ticks:
			}
		}
	}()
	cpuBeforeMs := serverCpuMs()
	figures := do()
	stopProbe(figures)
	untilServersIdle()
	isDone <- true
	figures["cpuMs"], figures["rssMib"], figures["anonymousMib"] = serverCpuMs()-cpuBeforeMs, rssMib, anonymousMib
	return figures
}

func timeOf(do func()) time.Duration {
	start := time.Now()
	do()
	return time.Since(start)
}

func timeOnce(do func()) result {
	return observe(func() result { return result{"value": milliseconds(timeOf(do))} })
}

const minWarmUpConcurrency = 50

// timeRepeated runs a closed loop. `value` and `cpuMs` are per operation.
func timeRepeated(concurrency int, operation func(worker int)) result {
	loop := func(concurrency int, duration time.Duration) []time.Duration {
		latencies := make([][]time.Duration, concurrency)
		end := time.Now().Add(duration)
		forEach(concurrency, concurrency, func(worker int) {
			for start := time.Now(); start.Before(end); start = time.Now() {
				operation(worker)
				latencies[worker] = append(latencies[worker], time.Since(start))
			}
		})
		return slices.Concat(latencies...)
	}
	// A JIT compiler needs a number of requests that a lone client would not reach in time.
	loop(max(concurrency, minWarmUpConcurrency), *warmUp/2)
	loop(concurrency, *warmUp/2)
	var latencies []time.Duration
	figures := timeOnce(func() { latencies = loop(concurrency, *window) })
	figures["value"] /= float64(len(latencies))
	figures["cpuMs"] /= float64(len(latencies))
	figures["p50Ms"], figures["p99Ms"] = quantileMs(latencies, 0.5), quantileMs(latencies, 0.99)
	return figures
}

func quantileMs(latencies []time.Duration, share float64) float64 {
	slices.Sort(latencies)
	return milliseconds(latencies[int(math.Ceil(share*float64(len(latencies))))-1])
}

// startProbe runs the step `probe` in another process, where the large response cannot delay it.
func startProbe() (stop func(result)) {
	command := exec.Command(must(os.Executable()), "-endpoints", *endpoints, "-cacert", *caFile, fmt.Sprint("-auth=", *hasAuth), "probe")
	command.Stderr = os.Stderr
	input, output := must(command.StdinPipe()), bufio.NewReader(must(command.StdoutPipe()))
	expect(command.Start() == nil, "failed to start the probe")
	must(output.ReadBytes('\n'))
	return func(figures result) {
		input.Close()
		line := struct{ Figures result }{figures}
		expect(json.Unmarshal(must(output.ReadBytes('\n')), &line) == nil && command.Wait() == nil, "the probe failed")
	}
}

// untilInputEnds calls `send` on a fixed schedule, whether or not earlier calls have returned. The context that
// it passes is canceled when the input ends.
func untilInputEnds(interval time.Duration, send func(input context.Context, n int, due time.Time)) {
	input, end := context.WithCancel(ctx)
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		end()
	}()
	var group sync.WaitGroup
	defer group.Wait()
	for n, start := 0, time.Now(); ; n++ {
		due := start.Add(time.Duration(n) * interval)
		select {
		case <-input.Done():
			return
		case <-time.After(time.Until(due)):
			group.Go(func() { send(input, n, due) })
		}
	}
}

// probe sends 100 puts and 200 linearizable gets per second. Latency counts from the scheduled time.
func probe() result {
	const key = rootPrefix + "probe"
	client := clientOf(benchUser)
	send := func(n int) {
		var err error
		var response *clientv3.GetResponse
		if n%3 == 0 {
			_, err = client.Put(ctx, key, key)
		} else if response, err = client.Get(ctx, key); err == nil {
			expect(len(response.Kvs) == 1 && string(response.Kvs[0].Value) == key, "the probe read a wrong value")
		}
		// A request that timed out counts with the time it took.
		expect(err == nil || strings.Contains(err.Error(), "request timed out"), "the probe failed: %v", err)
	}
	for n := range 150 {
		send(n)
	}
	report("ready", nil)
	var lock sync.Mutex
	latencies := []time.Duration{0}
	untilInputEnds(time.Second/300, func(_ context.Context, n int, due time.Time) {
		send(n)
		lock.Lock()
		defer lock.Unlock()
		latencies = append(latencies, time.Since(due))
	})
	return result{"othersP99Ms": quantileMs(latencies, 0.99), "othersMaxMs": quantileMs(latencies, 1)}
}
