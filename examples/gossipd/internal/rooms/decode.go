package rooms

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

const (
	// These are the approximate numbers of bytes that applying a batch takes for each user and for each room, apart from
	// their text. For each byte of the body, they amount to BatchCost if every user has a room and very short names.
	batchUserCost, batchRoomCost = 160, 720

	// BatchCost is the most memory in bytes that applying a batch takes for each byte of its body.
	BatchCost = 64
)

// DecodeBatch decodes the body of a request.
func DecodeBatch(body []byte) (batch api.Batch, err error) {
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&batch) != nil || len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0 {
		return batch, errors.New(`invalid batch: send one JSON object such as {"enter": {"ROOM": {"USER": "VALUE"}}, "leave": {"ROOM": ["USER"]}}`)
	}
	return batch, nil
}

// MaxCostOf bounds CostOf before body has been decoded. Each room begins with a bracket, and each further user with a comma.
func MaxCostOf(body []byte) int {
	count := func(char string) int64 { return int64(bytes.Count(body, []byte(char))) }
	size := int64(len(body))
	return int(min(BatchCost*size, 2*size+(batchRoomCost+batchUserCost)*(count("{")+count("["))+batchUserCost*count(",")))
}

// CostOf estimates the memory in bytes for applying a batch whose body has the given size.
func CostOf(batch api.Batch, size int) int {
	cost := 2*size + batchRoomCost*(len(batch.Enter)+len(batch.Leave))
	for _, users := range batch.Enter {
		cost += batchUserCost * len(users)
	}
	for _, users := range batch.Leave {
		cost += batchUserCost * len(users)
	}
	return cost
}

// CheckValues returns an error if a value in batch is not valid Unicode. Such a user is not refused, because a status that was
// cut within an emoji should not keep the user offline.
func CheckValues(batch api.Batch) error {
	const replacement = string(utf8.RuneError)
	for room, users := range batch.Enter {
		for user, encoded := range users {
			var value string
			if utf8.Valid(encoded) && !bytes.Contains(encoded, []byte(`\u`)) || json.Unmarshal(encoded, &value) != nil {
				continue
			}
			sent := bytes.Count(encoded, []byte(replacement)) + bytes.Count(bytes.ToLower(encoded), []byte(`\ufffd`))
			if strings.Count(value, replacement) > sent {
				return fmt.Errorf("the value of %.80q in %.80q is not valid Unicode, so U+FFFD replaces a part of it", user, room)
			}
		}
	}
	return nil
}
