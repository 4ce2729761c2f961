//go:build historicalbug

package flags

// skipOwn reintroduces a bug that this package once had. A server ignored events for flags that it had written
// itself, because Set had already cached them. After a restart, it therefore also ignored its own earlier flags
// when its peers sent them back. TestHistoricalBug checks that the tests catch this.
const skipOwn = true
