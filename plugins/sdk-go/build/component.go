// The binary format of components, and the linking of their core modules. Not here: the types of the contract (contract.go).

package main

import (
	"errors"
	"fmt"
	"strconv"
)

const (
	componentPreamble = "\x00asm\x0d\x00\x01\x00"

	coreModuleSection      = 1
	coreInstanceSection    = 2
	instanceSection        = 5
	aliasSection           = 6
	componentTypeSection   = 7
	canonSection           = 8
	componentImportSection = 10
	componentExportSection = 11

	coreInstanceSort = 0x12
	functionSort     = 1
	typeSort         = 3
	instanceSort     = 5

	// The two ways to create an instance.
	fromModule  = 0
	fromExports = 1

	// The byte before the name of an import or an export.
	plainName = 0

	lift          = 0
	lower         = 1
	memoryOption  = 3
	reallocOption = 4
)

// component is a component that is being written. Each item gets a section of its own.
type component struct {
	bytes []byte
	// The number of items in each index space.
	modules, coreInstances, coreFunctions, functions, types, instances int
	// The core instance of Go's program, and the options with which its functions become those of the component.
	program     int
	liftOptions list
}

func makeComponent(p *program, exportWorld func(*component)) ([]byte, error) {
	if !p.exports["describe"] {
		return nil, errors.New(`the package does not import "levada"`)
	}
	var linked []int
	for index, imported := range p.imports {
		switch {
		case imported.module == hostInterface, imported.module == wasiModule && p.exports["wasi."+imported.name]:
			linked = append(linked, index)
		case imported.module != wasiModule:
			return nil, fmt.Errorf("the package imports %s of %s, which the broker does not have", imported.name, imported.module)
		}
	}
	c := &component{bytes: []byte(componentPreamble)}
	host := c.importHost()
	shim := c.instantiate(p.shim(linked), list{})
	c.program = c.instantiate(p.bytes, importsFrom(shim))
	// The component has one memory and one table, so both have the index 0.
	c.aliasCore(coreMemory, c.program, "memory")
	c.aliasCore(coreTable, shim, "table")
	memory := encode(memoryOption, 0)
	c.liftOptions = list{memory, encode(reallocOption, c.programFunction("cabi_realloc"))}

	targets := list{encode("table", coreTable, 0), encode("_initialize", coreFunction, c.programFunction("_initialize"))}
	for _, index := range linked {
		var target int
		if imported := p.imports[index]; imported.module == hostInterface {
			function := c.add(&c.functions, aliasSection, functionSort, 0, host, imported.name)
			target = c.add(&c.coreFunctions, canonSection, lower, 0, function, list{memory})
		} else {
			target = c.programFunction("wasi." + imported.name)
		}
		targets = append(targets, encode(strconv.Itoa(index), coreFunction, target))
	}
	c.instantiate(p.starter(linked), importsFrom(c.add(&c.coreInstances, coreInstanceSection, fromExports, targets)))

	c.exportModule()
	exportWorld(c)
	return c.bytes, nil
}

// add writes an item, and returns its index in the space that count belongs to.
func (c *component) add(count *int, sectionID int, item ...any) int {
	c.bytes = append(c.bytes, section(sectionID, list{encode(item...)})...)
	*count++
	return *count - 1
}

func (c *component) instantiate(module []byte, imports list) int {
	c.bytes = append(c.bytes, section(coreModuleSection, module)...)
	c.modules++
	return c.add(&c.coreInstances, coreInstanceSection, fromModule, c.modules-1, imports)
}

func importsFrom(instance int) list {
	return list{encode("", coreInstanceSort, instance)}
}

func (c *component) aliasCore(sort, instance int, name string) {
	c.bytes = append(c.bytes, section(aliasSection, list{encode(0, sort, 1, instance, name)})...)
}

func (c *component) programFunction(name string) int {
	c.aliasCore(coreFunction, c.program, name)
	c.coreFunctions++
	return c.coreFunctions - 1
}

func (c *component) define(definition ...any) int {
	return c.add(&c.types, componentTypeSection, definition...)
}

// function returns an item of an interface: the program's export of this name, with the types of the contract.
func (c *component) function(name string, parameters list, result int) []byte {
	signature := c.define(functionType, parameters, 0, result)
	lifted := c.add(&c.functions, canonSection, lift, 0, c.programFunction(name), c.liftOptions, signature)
	return encode(plainName, name, functionSort, lifted)
}

// namedType returns an item of an interface.
func namedType(name string, index int) []byte {
	return encode(plainName, name, typeSort, index)
}

func (c *component) exportInterface(name string, items ...any) {
	instance := c.add(&c.instances, instanceSection, fromExports, list(items))
	c.add(&c.instances, componentExportSection, plainName, name, instanceSort, instance, none)
}
