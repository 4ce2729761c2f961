// Kubernetes validates manifests offline, without a Kubernetes cluster:
//
//	kubernetes FILE...
//
// Each YAML document must decode into its API type without unknown fields, and each pod template must satisfy the
// "restricted" Pod Security Standard.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	disruption "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

func main() {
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

// check validates the manifest at path and returns all of its problems as one error.
func check(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	types := runtime.NewScheme()
	if err := errors.Join(apps.AddToScheme(types), core.AddToScheme(types), disruption.AddToScheme(types)); err != nil {
		return err
	}
	var errs []error
	pods := 0
	for document := range bytes.SplitSeq(text, []byte("\n---\n")) {
		object, err := decode(types, document)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		switch object := object.(type) {
		case *apps.StatefulSet:
			pods++
			errs = append(errs, restricted(&object.Spec.Template))
		case *apps.Deployment:
			pods++
			errs = append(errs, restricted(&object.Spec.Template))
		}
	}
	if err := errors.Join(errs...); err != nil || pods > 0 {
		return err
	}
	return errors.New("manifest has no StatefulSet or Deployment to check")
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
