package persist

// DBClock lets a test read a store as a node does.
type DBClock = dbClock
