package gossiptest

import (
	"reflect"
	"slices"
	"strconv"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/internal/equal"
)

// This file makes cmpopts.IgnoreFields work on a struct that InfoOptions transforms.
//
// That option applies only where go-cmp visits the struct's own fields. The transformation could continue from each field,
// but go-cmp would then panic if the test also has a comparer for the field's type, such as string. Without the
// transformation, protocmp's options would stop working. InfoOptions therefore first lets go-cmp compare two samples of
// the struct, and observes which fields the test ignores. It clears those fields in copies of the real values, which it
// then transforms as usual. A test that ignores no field is not affected.
//
// The test's comparers also apply to the samples, and may rely on the form of a value, such as an address. The samples
// therefore have the real values in all fields that those comparers get in any case.

// A survey finds the fields that a test ignores. go-cmp completes it before it visits the rest of a transformed value.
// Each comparison has its own survey, so that goroutines can share the options.
type survey struct {
	plan    *surveyPlan
	subject reflect.Value // the struct before its transformation
	results []trialResult // one for each of plan.trials
}

// Equal keeps go-cmp from the unexported fields if a test has filtered InfoOptions so that surveyOptions do not apply.
func (*survey) Equal(*survey) bool { return true }

// A trialResult records the outcome of a trial, which compares the samples by one field.
//
// go-cmp tells an option nothing about the outcome of a comparison, except in the way that it aligns two arrays: it visits
// equal elements as a pair, and dissimilar ones separately. It traverses the arrays in two passes. The first finds the
// alignment, and only the second counts toward the result. A trial therefore shows the samples to the first pass, and
// ignores and observes the second.
type trialResult struct {
	passes    int  // the passes that have begun
	isEntered bool // go-cmp has reached the fields, so no option has decided on the struct as a whole
	isOpened  bool // go-cmp has looked inside the field, so no option has decided on the field as a whole
	isPaired  bool
}

// A trialArray holds a marker for the start of a pass, and the two samples. Both sides of the comparison have the same
// array, of which one side ignores the first sample and the other the second. Each sample is there twice, because go-cmp
// takes elements with a single difference to be similar.
type trialArray [3]struct{ Sample, Copy any }

// A surveyPlan holds the trials for one type. It is immutable.
//
// Each exported field has two consecutive trials. The second is a control, in which the field is in a struct of another
// type. An option that equates the samples there too, such as a tolerant comparer, is not IgnoreFields.
type surveyPlan struct {
	fields []string
	trials any // a struct of trialArrays, because a map or slice would be subject to a test's options for sorting
}

// newSurveyPlan returns the plan for the type of the samples a and b, which must differ in every exported field.
func newSurveyPlan(a, b any) *surveyPlan {
	var (
		plan   surveyPlan
		arrays []trialArray
	)
	add := func(x, y any) { arrays = append(arrays, trialArray{1: {x, x}, 2: {y, y}}) }
	for _, f := range reflect.VisibleFields(reflect.TypeOf(a)) {
		if f.IsExported() {
			plan.fields = append(plan.fields, f.Name)
			add(withoutMethods(a), withoutMethods(b))
			add(onlyField(a, f), onlyField(b, f))
		}
	}

	var layout []reflect.StructField
	for i := range arrays {
		layout = append(layout, reflect.StructField{Name: "Trial" + strconv.Itoa(i), Type: reflect.TypeFor[trialArray]()})
	}
	trials := reflect.New(reflect.StructOf(layout)).Elem()
	for i, array := range arrays {
		trials.Field(i).Set(reflect.ValueOf(array))
	}
	plan.trials = trials.Interface()
	return &plan
}

// onlyField returns a struct that has only the field f of the struct v.
func onlyField(v any, f reflect.StructField) any {
	single := reflect.New(reflect.StructOf([]reflect.StructField{{Name: f.Name, Type: f.Type}})).Elem()
	single.Field(0).Set(reflect.ValueOf(v).FieldByIndex(f.Index))
	return single.Interface()
}

// begin resets s, and returns the trials for go-cmp to compare.
func (s *survey) begin() any {
	s.results = make([]trialResult, 2*len(s.plan.fields))

	planned := reflect.ValueOf(s.plan.trials)
	trials := reflect.New(planned.Type()).Elem()
	for i := range planned.NumField() {
		array := planned.Field(i).Interface().(trialArray)
		for k := 1; k < len(array); k++ {
			array[k].Sample = s.withRealValues(array[k].Sample)
			array[k].Copy = array[k].Sample
		}
		trials.Field(i).Set(reflect.ValueOf(array))
	}
	return trials.Interface()
}

// withRealValues returns a copy of sample with the subject's strings, bytes, numbers and booleans. The other fields keep
// their values, because the transformation hides them from a test's comparers, which may not expect nil.
func (s *survey) withRealValues(sample any) any {
	v := reflect.New(reflect.TypeOf(sample)).Elem()
	v.Set(reflect.ValueOf(sample))
	for i := range v.NumField() {
		f := v.Type().Field(i)
		isComposite := slices.Contains([]reflect.Kind{reflect.Struct, reflect.Pointer, reflect.Slice}, f.Type.Kind())
		if f.IsExported() && (!isComposite || f.Type == reflect.TypeFor[[]byte]()) {
			v.Field(i).Set(s.subject.FieldByName(f.Name))
		}
	}
	return v.Interface()
}

// needsTrial reports whether trial i can affect the comparison with other. Trials are slow, and most are not needed.
func (s *survey) needsTrial(i int, other *survey) bool {
	if isControl := i%2 == 1; isControl {
		return s.results[i-1].isEquated()
	}
	name := s.plan.fields[i/2]
	return !equal.Values(s.subject.FieldByName(name).Interface(), other.subject.FieldByName(name).Interface())
}

// ignored returns the names of the fields that differ, and that the test ignores.
func (s *survey) ignored() (fields []string) {
	for i := 0; i < len(s.results); i += 2 {
		trial, control := s.results[i], s.results[i+1]
		if trial.isEntered && trial.isEquated() && !control.isEquated() {
			fields = append(fields, s.plan.fields[i/2])
		}
	}
	return fields
}

// surveyOptions returns the options that conduct surveys and apply their results.
func surveyOptions() gocmp.Option {
	isHidden := func(p gocmp.Path) bool {
		clearIgnored(p)
		return steerTrial(p)
	}
	isPresent := func(a, b *survey) bool { return a != nil && b != nil }
	return gocmp.Options{
		gocmp.FilterValues(isPresent, gocmp.Transformer("Survey", (*survey).begin)),
		gocmp.FilterPath(isHidden, gocmp.Ignore()),
	}
}

// clearIgnored applies the outcome of a member's survey if p refers to one of the fields after it. It acts on each of those fields,
// because go-cmp calls no further filter for a field that another option has ignored.
func clearIgnored(p gocmp.Path) {
	field, ok := p.Last().(gocmp.StructField)
	if !ok || field.Index() == 0 || p.Index(-2).Type() != reflect.TypeFor[comparedMember]() {
		return
	}
	x, y := p.Index(-2).Values()
	s := x.Field(0).Interface().(*survey)
	if s == nil {
		return
	}
	if fields := s.ignored(); len(fields) > 0 {
		clearMembers(x.Addr().Interface().(*comparedMember), y.Addr().Interface().(*comparedMember), fields)
	}
}

// stepOf returns the index of the first step of p that has the type T, or -1.
func stepOf[T any](p gocmp.Path) int {
	return slices.IndexFunc(p, func(step gocmp.PathStep) bool { return step.Type() == reflect.TypeFor[T]() })
}

// steerTrial records what p says about a trial, and reports whether the trial needs go-cmp to ignore p.
func steerTrial(p gocmp.Path) (ignore bool) {
	// These are distances from the step of the survey. Each interface value takes a further step, for its type assertion.
	const (
		trialStep  = 3
		sampleStep = 4
		fieldStep  = 7
	)
	start := stepOf[*survey](p)
	depth := len(p) - 1 - start
	if start < 0 || depth != trialStep && depth != sampleStep && depth != fieldStep && depth != fieldStep+1 {
		return false
	}
	trial, ok := p[start+trialStep].(gocmp.StructField)
	if !ok {
		return false
	}
	x, y := p[start].Values()
	s, i := x.Interface().(*survey), trial.Index()
	if depth == trialStep {
		return !s.needsTrial(i, y.Interface().(*survey))
	}

	r := &s.results[i]
	if depth > fieldStep {
		r.isOpened = true
		return true
	}
	switch step := p.Last().(type) {
	case gocmp.StructField:
		r.isEntered = true
		return step.Name() != s.plan.fields[i/2]
	case gocmp.SliceIndex:
		return r.visit(step.SplitKeys())
	}
	return false
}

// isEquated reports whether an option has accepted the two values of the field. go-cmp also pairs values that are merely
// similar, but it has to open them to find that out.
func (r *trialResult) isEquated() bool { return r.isPaired && !r.isOpened }

// visit records that go-cmp compares the elements ix and iy of two trialArrays, and reports whether it must ignore them.
// An index of -1 means that the other element has no counterpart.
func (r *trialResult) visit(ix, iy int) (ignore bool) {
	if ix == 0 {
		r.passes++
	}
	if r.passes%2 == 1 { // go-cmp may repeat a comparison to check that it is deterministic
		return ix != 1 && iy != 2
	}
	if ix == 1 {
		r.isPaired = iy == 2
	}
	return true
}
