// Configs, rules and panics.

package levada

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

func TestRulesComeWithTheConfigAndInitMayRejectThem(t *testing.T) {
	config := struct {
		Limit int
		Rules map[string]struct{ Max int }
	}{Limit: 5}
	exportForTest(t)
	ExportTransform(nil, 0, Config{Target: &config, Init: func() error {
		if config.Rules["card"].Max > config.Limit {
			return errors.New("the rule is above the limit")
		}
		return nil
	}})
	equal(t, exported.configure(Value(`{"rules":{"card":{"max":5}}}`)), nil)
	failsWith(t, exported.configure(Value(`{"rules":{"card":{"max":6}}}`)), "the rule is above the limit")
	failsWith(t, exported.configure(Value(`{"rules":{"card":"six"}}`)), "cannot unmarshal string")
}

func TestAPanicInALibraryNamesTheAuthorsLine(t *testing.T) {
	var line int
	exportForTest(t)
	ExportTransform(nil, 0, Config{Init: func() error {
		_, _, line, _ = runtime.Caller(0)
		regexp.MustCompile("(" + strings.Repeat("ä", 1000))
		return nil
	}})
	err := exported.configure(Value("{}"))
	failsWith(t, err, fmt.Sprintf("ää… (module_test.go:%d)", line+1))
	equal(t, len(err.Error()) < 1024, true)
}

func TestAModuleThatExportsInMainGetsAnExplanation(t *testing.T) {
	failsWith(t, exported.configure(Value("{}")), "in a function init, not in main")
}

// exportForTest lets a test export a module of its own.
func exportForTest(t *testing.T) {
	t.Cleanup(func() { exported = module{} })
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func failsWith(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got the error %v, want one with %q", err, part)
	}
}
