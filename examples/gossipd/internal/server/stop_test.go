package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// The daemon cancels its requests with the reason for its stop, which the node returns in place of context.Canceled.
func TestRequestCanceledWithACause(t *testing.T) {
	why := errors.New("terminated")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(why)

	w := httptest.NewRecorder()
	respondError(w, httptest.NewRequestWithContext(ctx, http.MethodDelete, "/v1/info?key=k", nil), fmt.Errorf("delete: %w", why))
	if w.Code != http.StatusServiceUnavailable {
		t.Errorf("status = %d, want %d", w.Code, http.StatusServiceUnavailable)
	}
}
