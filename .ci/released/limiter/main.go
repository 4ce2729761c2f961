// Limiter runs one node with a rate limit of 20 requests a day, for the compatibility tests. It uses only the API of
// release 5, so that .ci/released/run can compile it against that release, later ones and the current tree.
//
//	limiter <number> <address> <unused directory> <seed address>...
//
// For each line "<tenant> <n>" of standard input, it makes n requests, slowly enough for reports to arrive in between.
// It then prints "is malformed <Stats.Malformed>" and "is <tenant> <admitted requests>". It shuts down when standard input
// is closed.
//
// If the tenant is "many", it instead makes one request that costs the whole limit for each of n tenants, which needs
// release 6 or later. If it is "limited", it makes no request, and prints how many of those tenants would be refused.
// If it is "flood", it makes one ordinary request for each of n others.
//
// A build that has SetTenantLimit uses it to give the tenant "own" the same limit.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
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
	limiter, err := ratelimit.New(node.Gossip, "api", 20, 24*time.Hour)
	check(err)
	tenantLimits, hasTenantLimits := any(limiter).(interface {
		SetTenantLimit(tenant string, limit int, period time.Duration) error
	})
	fmt.Println("at", node.Addr())
	for {
		var tenant string
		var n, admitted int
		if _, err := fmt.Scanln(&tenant, &n); err != nil {
			break
		}
		if hasTenantLimits && tenant == "own" {
			check(tenantLimits.SetTenantLimit(tenant, 20, 24*time.Hour))
		}
		for i := range n {
			var ok bool
			switch tenant {
			case "many":
				ok = any(limiter).(interface{ AllowN(string, int) bool }).AllowN(fmt.Sprint(tenant, i), 20)
			case "limited":
				ok = any(limiter).(interface {
					Delay(string, int) time.Duration
				}).Delay(fmt.Sprint("many", i), 20) > 0
			case "flood":
				ok = limiter.Allow(fmt.Sprint(tenant, i))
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

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
