// Limiter runs one node with a rate limit of 20 requests a day, for the compatibility tests.
//
//	limiter <number> <address> <unused directory> <seed address>...
//
// For each line "<tenant> <n>" of standard input, it makes n requests, slowly enough for reports to arrive in between.
// It then prints "is malformed <Stats.Malformed>" and "is <tenant> <admitted requests>". It shuts down when standard input
// is closed.
//
// If the tenant is "many", it instead makes one request that costs the whole limit for each of n tenants.
// If it is "limited", it makes no request, and prints how many of those tenants would be refused.
// If it is "flood", it makes one ordinary request for each of n others. If it is "overload", it makes requests at random times
// for n seconds, at five times the rate of the limit.
//
// The tenant "own" gets the same limit through SetTenantLimit.
//
// The environment variable RATE_LIMIT replaces the limit, as in "500/5s". ALLOWANCE is passed to SetAllowance.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: limiter number address directory [seed address ...]")
	}
	ctx := context.Background()
	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "released", Name: "l" + os.Args[1], Listen: os.Args[2], Seeds: os.Args[4:]})
	check(err)
	limit, period := chooseLimit()
	limiter, err := ratelimit.New(node.Gossip, "api", limit, period)
	check(err)
	if text := os.Getenv("ALLOWANCE"); text != "" {
		share, err := strconv.ParseFloat(text, 64)
		check(err)
		check(limiter.SetAllowance(share))
	}
	fmt.Println("at", node.Addr())
	for {
		var tenant string
		var n, admitted int
		if _, err := fmt.Scanln(&tenant, &n); err != nil {
			break
		}
		if tenant == "own" {
			check(limiter.SetTenantLimit(tenant, limit, period))
		}
		begin := time.Now()
		for i := range n {
			var ok bool
			switch tenant {
			case "many":
				ok = limiter.AllowN(fmt.Sprint(tenant, i), limit)
			case "limited":
				ok = limiter.Delay(fmt.Sprint("many", i), limit) > 0
			case "flood":
				ok = limiter.Allow(fmt.Sprint(tenant, i))
			case "overload":
				admitted += sendForSecond(limiter, tenant, begin.Add(time.Duration(i)*time.Second), period/time.Duration(5*limit))
			default:
				time.Sleep(300 * time.Millisecond)
				ok = limiter.Allow(tenant)
			}
			if ok {
				admitted++
			}
		}
		time.Sleep(time.Second) // for the last report
		fmt.Println("is malformed", limiter.Stats().Malformed)
		fmt.Println("is", tenant, admitted)
	}
	check(node.Shutdown(ctx))
}

// chooseLimit returns the limit from the environment, or the default.
func chooseLimit() (limit int, period time.Duration) {
	count, per, _ := strings.Cut(cmp.Or(os.Getenv("RATE_LIMIT"), "20/24h"), "/")
	limit, err := strconv.Atoi(count)
	check(err)
	period, err = time.ParseDuration(per)
	check(err)
	return limit, period
}

// sendForSecond makes requests with the given mean gap in the second after begin, and returns how many were admitted. The gaps
// are random, so that the same node is not always the first to ask for a new token. Overdue requests are made immediately,
// so that a busy machine does not reduce the load.
func sendForSecond(limiter *ratelimit.Limiter, tenant string, begin time.Time, gap time.Duration) (admitted int) {
	for due := rand.N(gap); due < time.Second; due += rand.N(2 * gap) {
		time.Sleep(time.Until(begin.Add(due)))
		if limiter.Allow(tenant) {
			admitted++
		}
	}
	return admitted
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
