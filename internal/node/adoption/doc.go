// Package adoption lets all nodes of a cluster use one store, which this package calls the table. It implements gossip.Config.SharedStore.
//
// Each node keeps a complete store of its own in the table, with package persist, and takes over the stores of the nodes that are
// gone. Such a store is called an orphan. The core treats its records like those of a disk that has returned, so this package never
// decides which of two records wins. The rules D1 to D10 are in docs/internals/store.md.
//
// # Format
//
//	gossip.infos           the claim, such as {"version":3,"cluster":"prod","keys":["5f0c2a9e41d7b388c1a06e7d92f4b513"]}
//	gossip.by.<ID>.<rest>  the key gossip.<rest> of the node with that decimal ID; see package infodb
//
// # Why no write is lost
//
// A node deletes only keys that it has read, and only after it has stored all of its entries in segments that are younger than that
// read. A node that deletes those segments must in turn have read them, and has made a still younger copy. The youngest copy of a record
// therefore always remains, even if two nodes take each other for dead, or if a Delete takes effect late. That holds whichever node
// takes an orphan over, and whether or not its owner is running. The choice of the node, and the wait for a quiet store, only save work.
//
// A failover can lose the copy, and keep the Deletes that follow it. A copy must therefore be older than the lag of a replica, and a
// Delete must closely follow a List that has shown the copy.
//
// Only the node's event loop may use the types of this package, except where a method says otherwise.
package adoption
