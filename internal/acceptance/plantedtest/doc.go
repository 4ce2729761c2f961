// Package plantedtest checks that gossiptest, with the settings that the documentation recommends, finds bugs
// planted in small services, and reports nothing once the bugs are removed. It contains only tests.
package plantedtest
