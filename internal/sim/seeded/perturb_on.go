//go:build grapevine_perturb

package seeded

// IsPerturbed reports whether the program was built with the tag grapevine_perturb, which only this project's checks use; see [Order].
const IsPerturbed = true
