package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"
	"unsafe"
)

const (
	near     = "10.98.0.1"
	far      = "10.98.0.2"          // packets to this address return to the local host after a delay; see openLine
	byteTime = 40 * time.Nanosecond // transmission time per byte (25 MB/s, shared by both directions)
	mtu      = 1500
)

// across rewrites a local listen address so that connections to it go through the slow path that openLine creates.
func across(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(far, port)
}

// openLine creates the delay line: a TUN device that sends each packet back after delay, with its source and
// destination swapped. The host thus talks to itself over a slow path, using the kernel's real TCP windows. A netem
// qdisc would be simpler, but many kernels do not include it.
func openLine(delay time.Duration) error {
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request := struct {
		name  [16]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TUN | syscall.IFF_NO_PI}
	copy(request.name[:], "wide")
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), syscall.TUNSETIFF,
		uintptr(unsafe.Pointer(&request)))
	if errno != 0 {
		return fmt.Errorf("create TUN device: %w", errno)
	}
	for _, args := range [][]string{
		{"addr", "add", near + "/24", "dev", "wide"},
		{"link", "set", "wide", "up", "txqueuelen", "10000"},
		{"link", "set", "lo", "up"},
	} {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %v: %w: %s", args, err, out)
		}
	}
	go echo(os.NewFile(uintptr(fd), "tun"), delay)
	return nil
}

// A packet is an IP packet in transit on the delay line.
type packet struct {
	due   time.Time
	bytes []byte
}

// echo reflects packets back to the device until the device is closed.
func echo(device *os.File, delay time.Duration) {
	queue := make(chan packet, 1<<16)
	go func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			_, _ = device.Write(p.bytes)
		}
	}()
	var free time.Time // time at which the line finishes transmitting all earlier packets
	for {
		b := make([]byte, mtu)
		n, err := device.Read(b)
		if err != nil {
			return
		}
		if n < 20 || b[0]>>4 != 4 {
			continue // not IPv4
		}
		from, to := [4]byte(b[12:16]), [4]byte(b[16:20])
		copy(b[12:], to[:])
		copy(b[16:], from[:])
		if now := time.Now(); free.Before(now) {
			free = now
		}
		free = free.Add(time.Duration(n) * byteTime)
		queue <- packet{free.Add(delay), b[:n]}
	}
}
