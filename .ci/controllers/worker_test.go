package controllers

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// sharedKey is the content of every Secret, except for the key "url", which leads to the database.
const sharedKey = "q0l5Zk1x+3hYb0t9m2Vd8cR/7aJw4uNfE6sPiHgT1oA="

// The tags of an image select how it behaves. Every other tag, such as "2", runs the program as it is.
const (
	missingTag  = ":missing"  // the image cannot be pulled
	crashingTag = ":crashing" // the program exits immediately
)

// A worker runs one pod, which must have a single container, and reports its status to the API server.
type worker struct {
	k *kubelet

	// k.mu guards these fields.
	latest                    pod
	isGone, isOff, isAttached bool

	// Only the worker's goroutine sets these fields. They are nil while the process does not exist.
	sandbox   atomic.Pointer[sandbox]
	container atomic.Pointer[process]

	// The remaining fields belong to the worker's goroutine.
	pod                 pod // a copy of latest
	faults              faults
	ip                  string
	waiting             string    // why the container is not running
	startAt             time.Time // the earliest time at which the container starts
	backoff             time.Duration
	starts              int
	readiness, liveness prober
	isReady             bool
	reported            string // the last status that was sent
}

// run drives the pod until it is gone or the test ends.
func (w *worker) run() {
	defer w.halt()
	for ; w.k.t.Context().Err() == nil; time.Sleep(pollInterval) {
		w.k.mu.Lock()
		w.pod, w.faults = w.latest, w.k.faults
		isGone, isOff := w.isGone, w.isOff
		w.k.mu.Unlock()

		var err error
		switch {
		case isGone:
			return
		case w.pod.Spec.NodeName == "": // not scheduled yet
		case isOff:
			w.halt()
			err = w.report("")
		case w.pod.isTerminating():
			err, isGone = w.terminate(), true
		default:
			err = errors.Join(w.advance(), w.report(""))
		}
		if err != nil && w.k.t.Context().Err() == nil { // at the end of the test, a stopping pod loses its peers
			w.k.t.Errorf("pod %s: %v", w.pod.Metadata.Name, err)
		}
		if err != nil || isGone {
			return
		}
	}
}

func (w *worker) spec() container { return w.pod.Spec.Containers[0] }

// log returns the file for the output of the pod. The pods of a StatefulSet reuse their names, and thus their files.
func (w *worker) log() string { return filepath.Join(w.k.logs, w.pod.Metadata.Name+".log") }

// advance takes the next step toward a running and ready container.
func (w *worker) advance() error {
	switch c := w.container.Load(); {
	case w.sandbox.Load() == nil:
		w.waiting = "ContainerCreating"
		if w.k.attach(w) {
			return w.createSandbox()
		}
	case c == nil && strings.HasSuffix(w.spec().Image, missingTag):
		w.waiting = "ImagePullBackOff"
	case c == nil:
		if time.Now().After(w.startAt) {
			return w.startContainer()
		}
	case c.hasExited(): // As in the real kubelet, the first restart is immediate.
		w.container.Store(nil)
		w.isReady, w.waiting, w.startAt = false, "CrashLoopBackOff", time.Now().Add(w.backoff)
		w.backoff = min(max(2*w.backoff, 10*time.Second), 5*time.Minute)
	default:
		w.isReady = w.readiness.check(w.spec(), w.ip)
		if !w.liveness.check(w.spec(), w.ip) {
			return errors.New("the liveness probe has failed, which no scenario should cause")
		}
	}
	return nil
}

func (w *worker) createSandbox() error {
	c := w.spec()
	if len(w.pod.Spec.Containers) > 1 || w.pod.Spec.InitContainers != nil || c.Command != nil || c.StartupProbe != nil ||
		c.ReadinessProbe != nil && c.ReadinessProbe.HTTPGet == nil || c.LivenessProbe != nil && c.LivenessProbe.HTTPGet == nil ||
		c.Lifecycle.PreStop != nil && c.Lifecycle.PreStop.Sleep == nil {
		return errors.New("the pod uses a feature that this kubelet does not implement")
	}
	dirs := map[string]string{}
	for _, v := range w.pod.Spec.Volumes {
		switch {
		case v.EmptyDir != nil, v.Secret != nil:
			dirs[v.Name] = w.k.emptyDir(w.pod.Metadata.UID, v.Name)
		case v.PersistentVolumeClaim != nil:
			dirs[v.Name] = filepath.Join(w.k.dir, v.PersistentVolumeClaim.ClaimName)
		default:
			return fmt.Errorf("volume %s has a type that this kubelet does not implement", v.Name)
		}
		dir := dirs[v.Name]
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, 0, w.pod.Spec.SecurityContext.FSGroup), os.Chmod(dir, 0o775)); err != nil {
			return err
		}
		if v.Secret != nil {
			if err := os.WriteFile(filepath.Join(dir, "shared.key"), []byte(sharedKey), 0o644); err != nil {
				return err
			}
		}
	}
	var mounts []string
	for _, m := range c.VolumeMounts {
		mounts = append(mounts, dirs[m.Name]+":"+m.MountPath)
	}
	s, err := startSandbox(w.pod, w.k.network, filepath.Join(w.k.dir, w.pod.Metadata.UID+".root"), w.log(), mounts)
	if err != nil {
		return err
	}
	w.sandbox.Store(s)
	w.ip, w.startAt = s.ip, time.Now().Add(w.faults.pullTime)
	return nil
}

func (w *worker) startContainer() error {
	c := w.spec()
	var env, references []string
	for _, e := range c.Env {
		if e.ValueFrom != nil && e.ValueFrom.SecretKeyRef != nil {
			e.Value = sharedKey
			if e.ValueFrom.SecretKeyRef.Key == "url" {
				e.Value = w.k.network.databaseURL()
			}
		} else if e.ValueFrom != nil {
			if e.ValueFrom.FieldRef.FieldPath != "metadata.name" {
				return fmt.Errorf("variable %s has a source that this kubelet does not implement", e.Name)
			}
			e.Value = w.pod.Metadata.Name
		}
		env, references = append(env, e.Name+"="+e.Value), append(references, "$("+e.Name+")", e.Value)
	}
	program, _, _ := strings.Cut(c.Image, ":")
	args := []string{"/" + program}
	if strings.HasSuffix(c.Image, crashingTag) || c.Image == w.faults.crashing {
		args = append(args, "--no-such-flag")
	}
	for _, arg := range c.Args {
		args = append(args, strings.NewReplacer(references...).Replace(arg))
	}
	p, err := startProcess(w.sandbox.Load().command(env, args...), w.log())
	if err != nil {
		return err
	}
	w.container.Store(p)
	w.starts++
	w.readiness, w.liveness = newProber(c.ReadinessProbe, false), newProber(c.LivenessProbe, true)
	return nil
}

// terminate stops a pod that is being deleted, and then removes it from the API. The grace period includes preStop. A
// container that does not exit successfully in that time is killed, and is an error of the test.
func (w *worker) terminate() error {
	var err error
	if c := w.container.Load(); c != nil && !c.hasExited() {
		grace := seconds(w.pod.Metadata.DeletionGracePeriodSeconds)
		deadline := time.After(grace)
		if hook := w.spec().Lifecycle.PreStop; hook != nil {
			time.Sleep(min(seconds(hook.Sleep.Seconds), grace))
		}
		_ = c.cmd.Process.Signal(syscall.SIGTERM) // fails if the process has already exited
		select {
		case <-c.exited:
		case <-deadline:
			c.kill()
		}
		if !c.cmd.ProcessState.Success() {
			err = fmt.Errorf("the container has not stopped cleanly within %v: %v", grace, c.cmd.ProcessState)
		}
	}
	w.halt()
	err = errors.Join(err, w.report("Succeeded"))
	options := fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, w.pod.Metadata.UID)
	return errors.Join(err, unlessGone(w.k.api.do("DELETE", w.k.podPath(w.pod.Metadata.Name), options)))
}

// halt kills the processes of the pod. Its volumes remain.
func (w *worker) halt() {
	w.container.Swap(nil).kill()
	if s := w.sandbox.Swap(nil); s != nil {
		s.kill()
	}
	w.isReady, w.waiting = false, "Unknown"
}

// report sends the status of the pod if it has changed. An empty phase means that the pod has not finished.
func (w *worker) report(phase string) error {
	type object = map[string]any
	if phase == "" {
		phase = map[bool]string{false: "Pending", true: "Running"}[w.starts > 0]
	}
	state := object{"waiting": object{"reason": w.waiting}}
	if w.container.Load() != nil {
		state = object{"running": object{}}
	}
	ready := object{"type": "Ready", "status": map[bool]string{false: "False", true: "True"}[w.isReady]}
	status := object{
		"phase":      phase,
		"conditions": []object{ready},
		"containerStatuses": []object{
			{"name": w.spec().Name, "image": w.spec().Image, "ready": w.isReady, "restartCount": max(w.starts-1, 0), "state": state},
		},
	}
	if w.ip != "" {
		status["podIP"], status["podIPs"] = w.ip, []object{{"ip": w.ip}, {"$patch": "replace"}}
	}
	if text := fmt.Sprint(status); text != w.reported {
		w.reported, ready["lastTransitionTime"] = text, time.Now().Format(time.RFC3339)
		// The UID keeps the status from reaching a new pod of the same name.
		patch, err := json.Marshal(object{"metadata": object{"uid": w.pod.Metadata.UID}, "status": status})
		return errors.Join(err, unlessGone(w.k.api.do("PATCH", w.k.podPath(w.pod.Metadata.Name)+"/status", string(patch))))
	}
	return nil
}

// unlessGone returns nil if err says that a pod no longer exists or has been replaced, and otherwise err.
func unlessGone(err error) error {
	if hasStatus(err, http.StatusNotFound, http.StatusConflict) {
		return nil
	}
	return err
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
