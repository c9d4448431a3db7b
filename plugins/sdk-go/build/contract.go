// The interfaces of plugins/wit as types of a component. A published contract never changes, and the broker checks these types at upload.

package main

const (
	hostInterface = "levada:plugin/host@0.1.0"
	wasiModule    = "wasi_snapshot_preview1"
)

// The codes of types. Where a type is optional, none or some comes first.
const (
	u8Type       = 0x7d
	u32Type      = 0x79
	s64Type      = 0x78
	u64Type      = 0x77
	stringType   = 0x73
	recordType   = 0x72
	variantType  = 0x71
	listType     = 0x70
	flagsType    = 0x6e
	enumType     = 0x6d
	optionType   = 0x6b
	resultType   = 0x6a
	instanceType = 0x42
	functionType = 0x40

	none = 0
	some = 1
)

var worlds = map[string]func(*component){
	"transform-module": (*component).exportTransform,
	"stateful-module":  (*component).exportStateful,
}

func (c *component) importHost() int {
	const define, export = 1, 4
	// The type of an instance numbers its own types. An exported type gets a second index.
	const enum, level, log, counter = 0, 1, 2, 3
	noResult := encode(1, list{})
	host := c.define(instanceType, list{
		encode(define, enumType, list{"debug", "info", "warn", "error"}),
		encode(export, plainName, "level", typeSort, 0, enum),
		encode(define, functionType, list{encode("level", level), encode("message", stringType)}, noResult),
		encode(define, functionType, list{encode("name", stringType), encode("delta", u64Type)}, noResult),
		encode(export, plainName, "log", functionSort, log),
		encode(export, plainName, "counter", functionSort, counter),
	})
	return c.add(&c.instances, componentImportSection, plainName, hostInterface, instanceSort, host)
}

func (c *component) exportModule() {
	fields := c.define(flagsType, list{"key", "value", "headers", "timestamp", "place"})
	description := c.define(recordType, list{
		encode("layout-version", u32Type),
		encode("fields", fields),
		encode("config-schema", c.define(optionType, stringType)),
		encode("state-version", u32Type),
	})
	c.exportInterface("levada:plugin/module@0.1.0",
		namedType("fields", fields),
		namedType("description", description),
		c.function("describe", list{}, description),
		c.function("init", list{encode("config", stringType)}, c.define(resultType, none, some, stringType)))
}

func (c *component) exportTransform() {
	fault := c.defineFault()
	bytes := c.define(listType, u8Type)
	verdicts := c.define(variantType, list{encode("keep", some, c.define(listType, u32Type), 0), encode("each", some, bytes, 0)})
	c.exportInterface("levada:plugin/transform@0.1.0",
		namedType("fault", fault),
		namedType("verdicts", verdicts),
		c.function("transform", list{encode("batch", bytes)}, c.define(resultType, some, verdicts, some, fault)))
}

func (c *component) exportStateful() {
	fault := c.defineFault()
	result := c.define(resultType, some, stringType, some, fault)
	c.exportInterface("levada:stateful/stateful@0.1.0",
		namedType("fault", fault),
		c.function("handle", list{encode("events", stringType), encode("time-ms", s64Type), encode("seed", u64Type)}, result),
		c.function("migrate", list{encode("from-version", u32Type), encode("states", stringType)}, result))
}

func (c *component) defineFault() int {
	return c.define(variantType, list{encode("unsupported", none, 0), encode("failed", some, stringType, 0)})
}
