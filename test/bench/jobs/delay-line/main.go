// Runs a command in a network namespace in which every TCP packet on 127.0.0.1 is delayed.
//
//	unshare --net delay-line ONE-WAY-DELAY COMMAND [ARG...]
//
// The packets are routed through a TUN device and written back to it. That needs no relay for each port and no change to
// any server's addresses, and works on kernels without netem.
package main

import (
	"errors"
	"log"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

const device = "delay0"

// The rule for the local table moves behind one that diverts what has not come back from the device yet.
var setup = []string{
	"link set lo up",
	"link set " + device + " mtu 65000 txqueuelen 10000 up",
	"route add 127.0.0.1 dev " + device + " src 127.0.0.1 table 100",
	"rule add pref 10 iif lo ipproto tcp to 127.0.0.1 lookup 100",
	"rule add pref 20 lookup local",
	"rule del pref 0",
}

type packet struct {
	due   time.Time
	bytes []byte
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: delay-line ONE-WAY-DELAY COMMAND [ARG...]")
	}
	delay, err := time.ParseDuration(os.Args[1])
	check("parse the delay", err)
	fd := openDevice()
	for name, value := range map[string]string{"route_localnet": "1", "accept_local": "1", "rp_filter": "0"} {
		for _, scope := range []string{"all", device} {
			check("set "+name, os.WriteFile("/proc/sys/net/ipv4/conf/"+scope+"/"+name, []byte(value), 0))
		}
	}
	for _, line := range setup {
		if output, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
			log.Fatalf("failed to run ip %s: %v: %s", line, err, output)
		}
	}
	go forward(fd, delay)

	command := exec.Command(os.Args[2], os.Args[3:]...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	// The signal is sent when the thread that started the command ends.
	runtime.LockOSThread()
	err = command.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(exit.ExitCode())
	}
	check("run the command", err)
}

func check(action string, err error) {
	if err != nil {
		log.Fatalf("failed to %s: %v", action, err)
	}
}

func errorOf(errno syscall.Errno) error {
	if errno == 0 || errno == syscall.EINTR {
		return nil
	}
	return errno
}

func openDevice() int {
	// In the machine's own namespace, the rules would delay every program.
	routes, err := os.ReadFile("/proc/self/net/route")
	check("read the routes", err)
	if strings.Count(string(routes), "\n") > 1 {
		check("create the device", errors.New("this network namespace has routes; start with unshare --net"))
	}
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	check("open /dev/net/tun", err)
	request := struct {
		name  [16]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TUN | syscall.IFF_NO_PI}
	copy(request.name[:], device)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request)))
	check("create the device", errorOf(errno))
	return fd
}

// forward runs on a thread of its own. Go's timers and the default timer slack would each add a tenth to the delay, and
// at normal priority the delay would grow with the load.
func forward(fd int, delay time.Duration) {
	runtime.LockOSThread()
	_, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, 1, 0)
	check("set the timer slack", errorOf(errno))
	check("raise the priority", syscall.Setpriority(syscall.PRIO_PROCESS, syscall.Gettid(), -20))
	buffer := make([]byte, 65536)
	var queue []packet
	for {
		for {
			length, err := syscall.Read(fd, buffer)
			if err == syscall.EAGAIN {
				break
			}
			check("read a packet", err)
			queue = append(queue, packet{time.Now().Add(delay), slices.Clone(buffer[:length])})
		}
		for ; len(queue) > 0 && time.Until(queue[0].due) <= 0; queue = queue[1:] {
			_, err := syscall.Write(fd, queue[0].bytes)
			check("write a packet", err)
		}
		wait := time.Second
		if len(queue) > 0 {
			wait = max(0, time.Until(queue[0].due))
		}
		awaitPacket(fd, wait)
	}
}

func awaitPacket(fd int, wait time.Duration) {
	const pollIn = 1
	poll := struct {
		fd              int32
		events, revents int16
	}{fd: int32(fd), events: pollIn}
	timeout := syscall.NsecToTimespec(wait.Nanoseconds())
	_, _, errno := syscall.Syscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&poll)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	check("wait for a packet", errorOf(errno))
}
