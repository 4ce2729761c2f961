// Kubernetes validates manifests offline, without a Kubernetes cluster:
//
//	kubernetes FILE...
//
// A file is a manifest, or a Markdown page whose YAML blocks are checked if they have an apiVersion. Each document must
// decode into its API type without unknown fields. Each pod template must satisfy the "restricted" Pod Security
// Standard, request CPU and memory, spread over zones and machines, and run on machines that have no zone label.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	disruption "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: kubernetes FILE...")
		os.Exit(2)
	}
	failed := false
	for _, path := range os.Args[1:] {
		if err := check(path); err != nil {
			fmt.Printf("%s: %v\n", path, err)
			failed = true
		}
	}
	if failed {
		os.Exit(1)
	}
}

// check validates the file at path and returns all of its problems as one error.
func check(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if filepath.Ext(path) != ".md" {
		pods, err := checkManifest(text)
		if err == nil && pods == 0 {
			return errors.New("manifest has no StatefulSet or Deployment to check")
		}
		return err
	}
	var errs []error
	for _, block := range regexp.MustCompile("(?ms)^ *```ya?ml\n(.*?)^ *```$").FindAllSubmatch(text, -1) {
		if bytes.Contains(block[1], []byte("apiVersion:")) {
			_, err := checkManifest(block[1])
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// checkManifest validates all documents of a manifest, and returns the number of its pod templates.
func checkManifest(text []byte) (pods int, err error) {
	types := runtime.NewScheme()
	if err := errors.Join(apps.AddToScheme(types), core.AddToScheme(types), disruption.AddToScheme(types), networking.AddToScheme(types)); err != nil {
		return 0, err
	}
	var errs []error
	for document := range bytes.SplitSeq(text, []byte("\n---\n")) {
		object, err := decode(types, document)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		switch object := object.(type) {
		case *apps.StatefulSet:
			pods++
			errs = append(errs, checkPod(&object.Spec.Template))
		case *apps.Deployment:
			pods++
			errs = append(errs, checkPod(&object.Spec.Template))
		case *core.Pod, *core.ReplicationController, *apps.ReplicaSet, *apps.DaemonSet:
			errs = append(errs, fmt.Errorf("%T has pods, but this program has no rules for that kind", object))
		}
	}
	return pods, errors.Join(errs...)
}

func checkPod(pod *core.PodTemplateSpec) error {
	return errors.Join(restricted(pod), requests(pod), spreads(pod), needsNoZone(pod))
}

// decode strictly decodes a YAML document into the type given by its apiVersion and kind.
func decode(types *runtime.Scheme, document []byte) (runtime.Object, error) {
	var kind runtime.TypeMeta
	if err := yaml.Unmarshal(document, &kind); err != nil {
		return nil, err
	}
	object, err := types.New(schema.FromAPIVersionAndKind(kind.APIVersion, kind.Kind))
	if err != nil {
		return nil, err
	}
	text, err := yaml.YAMLToJSONStrict(document)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", kind.Kind, err)
	}
	unknown, err := json.UnmarshalStrict(text, object) // case-sensitive, like the API server
	if err := errors.Join(append(unknown, err)...); err != nil {
		return nil, fmt.Errorf("%s: %w", kind.Kind, err)
	}
	return object, nil
}

// restricted returns an error if pod violates the "restricted" Pod Security Standard.
func restricted(pod *core.PodTemplateSpec) error {
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return err
	}
	level := api.LevelVersion{Level: api.LevelRestricted, Version: api.LatestVersion()}
	result := policy.AggregateCheckResults(evaluator.EvaluatePod(level, &pod.ObjectMeta, &pod.Spec))
	if !result.Allowed {
		return errors.New(result.ForbiddenDetail())
	}
	return nil
}

// requests returns an error unless every container of pod requests CPU and memory.
func requests(pod *core.PodTemplateSpec) error {
	var errs []error
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if r := c.Resources.Requests; r.Cpu().IsZero() || r.Memory().IsZero() {
			errs = append(errs, fmt.Errorf("container %q must request CPU and memory", c.Name))
		}
	}
	return errors.Join(errs...)
}

// spreads returns an error unless the replicas of pod prefer different zones and different machines. A spread constraint
// does not count for the machines, because the scheduler ignores all preferred constraints on a machine without the
// label of one of them.
func spreads(pod *core.PodTemplateSpec) error {
	selectsPod := func(s *meta.LabelSelector) bool {
		selector, err := meta.LabelSelectorAsSelector(s)
		return err == nil && !selector.Empty() && selector.Matches(labels.Set(pod.Labels))
	}
	var errs []error
	if !slices.ContainsFunc(pod.Spec.TopologySpreadConstraints, func(c core.TopologySpreadConstraint) bool {
		return c.TopologyKey == core.LabelTopologyZone && c.MaxSkew == 1 && selectsPod(c.LabelSelector)
	}) {
		errs = append(errs, fmt.Errorf("pods must have a spread constraint on %s that selects them, with maxSkew 1", core.LabelTopologyZone))
	}
	if a := pod.Spec.Affinity; a == nil || a.PodAntiAffinity == nil ||
		!slices.ContainsFunc(a.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution, func(w core.WeightedPodAffinityTerm) bool {
			return w.PodAffinityTerm.TopologyKey == core.LabelHostname && selectsPod(w.PodAffinityTerm.LabelSelector)
		}) {
		errs = append(errs, fmt.Errorf("pods must have a preferred anti-affinity on %s that selects them", core.LabelHostname))
	}
	return errors.Join(errs...)
}

// needsNoZone returns an error if pod cannot be scheduled on a machine without a zone label.
func needsNoZone(pod *core.PodTemplateSpec) error {
	_, needsZone := pod.Spec.NodeSelector[core.LabelTopologyZone]
	for _, c := range pod.Spec.TopologySpreadConstraints {
		needsZone = needsZone || c.TopologyKey == core.LabelTopologyZone && c.WhenUnsatisfiable != core.ScheduleAnyway
	}
	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		for _, term := range a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
			for _, e := range term.MatchExpressions {
				needsZone = needsZone || e.Key == core.LabelTopologyZone
			}
		}
	}
	if needsZone {
		return fmt.Errorf("pods must not require the label %s, which some clusters do not set", core.LabelTopologyZone)
	}
	return nil
}
