// Package featuretest runs every exported feature of a node together in the simulator, and checks that each run is reproducible.
package featuretest
