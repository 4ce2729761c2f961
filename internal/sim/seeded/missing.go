package seeded

// Missing is the message for a test that needs the patches but was built without them.
const Missing = `this test needs the seeded runtime overlay; run this command, and then the test again:
	overlay=$(go run github.com/grapevine-go/grapevine/gossiptest/locks -seeded) && export GOFLAGS="-overlay=$overlay"`
