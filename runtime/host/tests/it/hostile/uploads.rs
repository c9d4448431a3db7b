//! Tests of uploads that are rejected, with the reason.

use std::assert_matches;

use levada_extension::{ModuleHost, ModuleLoadError};
use wasm_encoder::{
    ComponentImportSection, ComponentSection, ComponentTypeRef, ComponentTypeSection, InstanceType, PrimitiveValType,
    TypeBounds,
};
use wasmparser::Validator;
use wit_component::ComponentEncoder;

use super::guest::{Guest, embed, with_schema};
use crate::support::Bench;

fn refusal(wasm: impl AsRef<[u8]>) -> ModuleLoadError {
    Bench::new().compile(wasm).err().expect("rejected")
}

#[test]
fn files_that_are_not_webassembly_are_rejected() {
    for bytes in [&b""[..], b"\0asm", b"\x7fELF\x02\x01\x01\x00", b"#!/bin/sh\n", b"(module)", b"\0asm\x01\0\0\0\xff"] {
        assert_matches!(refusal(bytes), ModuleLoadError::Invalid { .. }, "{bytes:?}");
    }
}

#[test]
fn a_missing_export_is_named() {
    let empty = wat::parse_str("(component)").expect("a component");
    let missing = refusal(empty).to_string();
    assert!(missing.contains("levada:plugin/module@0.1.0"), "{missing}");
    let plain = refusal(wat::parse_str("(module)").expect("a module")).to_string();
    assert!(plain.contains("levada:plugin/module@0.1.0"), "{plain}");
    // The world `base` has no extension point.
    let base = refusal(embed(&Guest::new().text(), "base")).to_string();
    assert!(base.contains("transform"), "{base}");
    let other = refusal(embed(&Guest::new().text(), "partitioner-module")).to_string();
    assert!(other.contains("partitioner"), "{other}");
}

#[test]
fn an_export_with_a_wrong_signature_is_named() {
    let text = Guest::new().text().replace(
        r#"(func (export "levada:plugin/module@0.1.0#describe") (result i32)"#,
        r#"(func (export "levada:plugin/module@0.1.0#describe") (param i64) (result i32)"#,
    );
    let core = refusal(embed(&text, "transform-module")).to_string();
    assert!(core.contains("describe"), "{core}");
    // A component whose `describe` returns a number.
    let component = r#"(component
        (core module $m (func (export "describe") (result i32) (i32.const 1)) (func (export "init")))
        (core instance $i (instantiate $m))
        (func $describe (result u32) (canon lift (core func $i "describe")))
        (instance $module (export "describe" (func $describe)) (export "init" (func $describe)))
        (export "levada:plugin/module@0.1.0" (instance $module))
        (export "levada:plugin/transform@0.1.0" (instance $module)))"#;
    let component = refusal(wat::parse_str(component).expect("a component"));
    assert_matches!(&component, ModuleLoadError::Signature { export, .. } if export == "levada:plugin/module@0.1.0#describe",
        "{component}");
}

#[test]
fn an_unknown_import_is_named() {
    let env = Guest { imports: r#"(import "env" "system" (func (param i32)))"#.to_owned(), ..Guest::new() };
    assert_eq!(refusal(env.build()), ModuleLoadError::Import { import: "env system".to_owned() });
    let unknown = r#"(import "levada:plugin/host@0.1.0" "exec" (func (param i32)))"#;
    let unknown = refusal(Guest { imports: unknown.to_owned(), ..Guest::new() }.build()).to_string();
    assert!(unknown.contains("exec"), "{unknown}");
    for import in [
        r#"(import "evil:corp/backdoor@1.0.0" (instance (export "open" (func))))"#,
        r#"(import "levada:plugin/files@0.1.0" (instance (export "open" (func))))"#,
        r#"(import "levada:plugin/host@0.1.0" (func))"#,
        r#"(import "run" (func))"#,
        r#"(import "part" (core module))"#,
        r#"(import "file" (type (sub resource)))"#,
    ] {
        let refusal = refusal(wat::parse_str(format!("(component {import})")).expect("a component"));
        assert_matches!(refusal, ModuleLoadError::Import { .. }, "{import}: {refusal}");
    }
    // The host's interface with another function, or another signature.
    for wrong in [r#"(export "open" (func))"#, r#"(export "log" (func (param "level" u32)))"#] {
        let text = format!(
            r#"(component (import "levada:plugin/host@0.1.0" (instance {wrong}))
                (instance $none) (export "levada:plugin/module@0.1.0" (instance $none))
                (export "levada:plugin/transform@0.1.0" (instance $none)))"#
        );
        let refusal = refusal(wat::parse_str(text).expect("a component"));
        assert_matches!(refusal, ModuleLoadError::Import { .. }, "{refusal}");
    }
}

#[test]
fn the_types_of_componentize_py_may_be_imported_but_no_function() {
    let refusal_with = |function: &str| {
        let text = format!(
            r#"(component
                (import "componentize-py:init/types" (instance $types
                    (type $record (record (field "count" u32))) (export "symbols" (type (eq $record))) {function}))
                (alias export $types "symbols" (type $symbols)) (import "symbols" (type (eq $symbols)))
                (instance $none) (export "levada:plugin/module@0.1.0" (instance $none))
                (export "levada:plugin/transform@0.1.0" (instance $none)))"#
        );
        refusal(wat::parse_str(text).expect("a component"))
    };
    // The exports are checked after the imports are linked.
    assert_matches!(refusal_with(""), ModuleLoadError::MissingExport { .. } | ModuleLoadError::Signature { .. });
    assert_matches!(refusal_with(r#"(export "open" (func))"#), ModuleLoadError::Import { .. });
}

#[test]
fn a_module_may_import_a_type() {
    let core = Guest::new().build();
    let plain = ComponentEncoder::default().module(&core).and_then(|encoder| encoder.encode()).expect("a component");
    let next_type = Validator::new().validate_all(&plain).expect("it is valid").as_ref().component_type_count();
    let mut types = ComponentTypeSection::new();
    types.instance(&InstanceType::new()).defined_type().record([("count", PrimitiveValType::U32)]);
    let interface = ("componentize-py:init/types", ComponentTypeRef::Instance(next_type));
    let alias = ("symbols", ComponentTypeRef::Type(TypeBounds::Eq(next_type + 1)));

    let bench = Bench::new();
    for (imported, needs_upgrade) in
        [(&[][..], false), (&[interface], false), (&[interface, alias], false), (&[alias], true)]
    {
        let mut imports = ComponentImportSection::new();
        for (name, ty) in imported {
            imports.import(*name, *ty);
        }
        let mut component = plain.clone();
        types.append_to_component(&mut component);
        imports.append_to_component(&mut component);
        assert_eq!(bench.host.needs_upgrade(&component), needs_upgrade, "{imported:?}");
        bench.compile(component).expect("it compiles");
    }
}

#[test]
fn wide_arithmetic_compiles_but_needs_the_upgrade() {
    let wide = Guest::transform("(i64.mul_wide_u (i64.const 1) (i64.const 2)) drop drop").build();
    let bench = Bench::new();
    assert!(bench.host.needs_upgrade(&wide));
    bench.compile(wide).expect("it compiles");
}

#[test]
fn deeply_nested_components_are_rejected() {
    let nested = format!("{}{}", "(component ".repeat(50), ")".repeat(50));
    let refusal = refusal(wat::parse_str(nested).expect("a component"));
    assert_matches!(refusal, ModuleLoadError::Limit { what: "levels of nested components", .. }, "{refusal}");
}

#[test]
fn deeply_nested_blocks_do_not_crash_the_compiler() {
    let depth = 50_000;
    let transform = format!("{}{}", "block ".repeat(depth), "end ".repeat(depth));
    let bench = Bench::new();
    drop(bench.compile(Guest::transform(&transform).build()));
    assert!(bench.compile(Guest::new().build()).is_ok());
}

/// The limit that a module exceeds.
fn exceeded_limit(wasm: Vec<u8>) -> &'static str {
    match refusal(wasm) {
        ModuleLoadError::Limit { what, .. } => what,
        other => panic!("{other}"),
    }
}

#[test]
fn sizes_above_the_limits_are_rejected_before_the_compilation() {
    let large = Guest::transform(&"(drop (i32.const 1))".repeat(200_000));
    assert_eq!(exceeded_limit(large.build()), "bytes in one function");
    let locals = Guest::transform("").text().replace("(local $i i32)", &format!("(local {})", "i64 ".repeat(30_000)));
    let locals = locals.replace("(local $j i32)", "(local $i i32) (local $j i32)");
    assert_eq!(exceeded_limit(embed(&locals, "transform-module")), "local variables in one function");
    // Each of the levels would need a value for each of the variables: two billion.
    let sets: String = (0..10_000).map(|i| format!("(local.set {} (i32.const 1))", i + 2)).collect();
    let levels = "block ".repeat(2_000);
    let ends = "end ".repeat(2_000);
    let ways: String = (0..2_000).map(|i| format!("{i} ")).collect();
    let joins = format!("{levels} (br_table {ways} (local.get 0)) {ends} {sets}");
    let joins =
        Guest::transform("").text().replace("(local $i i32)", &format!("(local {}) {joins}", "i32 ".repeat(10_000)));
    let joins = joins.replace("(local $j i32)", "");
    assert_eq!(
        exceeded_limit(embed(&joins, "transform-module")),
        "local variables times levels of blocks in one function"
    );
    let wide = Guest { items: format!("(type (func (param {})))", "i32 ".repeat(101)), ..Guest::new() };
    assert_eq!(exceeded_limit(wide.build()), "parameters and results in one type");
    let many = Guest { items: "(func)".repeat(100_001), ..Guest::new() };
    assert_eq!(exceeded_limit(many.build()), "functions");
    // 64 MiB of valid WebAssembly.
    let mut huge = Guest::new().build();
    huge.extend([0, 0xff, 0xff, 0xff, 0x1f, 0]);
    huge.resize(huge.len() + (64 << 20) - 2, 0);
    assert_eq!(exceeded_limit(huge), "bytes");
}

#[test]
fn invalid_descriptions_are_rejected() {
    let layout = Guest { describe: "(i32.store (i32.const 1024) (i32.const 2))".to_owned(), ..Guest::new() };
    assert_matches!(refusal(layout.build()), ModuleLoadError::Description { .. });
    assert!(Bench::new().compile(with_schema(r#"{"type":"object"}"#)).is_ok());
    for wrong in
        ["words", r#"{"type":"nothing"}"#, r#"{"$ref":"http://127.0.0.1:1/schema.json"}"#, r#"{"pattern":"("}"#]
    {
        let refusal = refusal(with_schema(wrong));
        assert_matches!(refusal, ModuleLoadError::Description { .. }, "{wrong}: {refusal}");
    }
}

#[test]
fn a_recursive_schema_does_not_crash_the_host() {
    let bench = Bench::new();
    for schema in [
        r##"{"$ref":"#"}"##,
        r##"{"allOf":[{"$ref":"#"}]}"##,
        r##"{"$dynamicRef":"#"}"##,
        r##"{"$defs":{"a":{"$ref":"#/$defs/b"},"b":{"anyOf":[{"$ref":"#/$defs/a"}]}},"$ref":"#/$defs/a"}"##,
        r##"{"not":{"$ref":"#"}}"##,
        r##"{"$recursiveRef":"#"}"##,
    ] {
        if let Ok(module) = bench.compile(with_schema(schema)) {
            drop(module.transform("{}"));
        }
    }
}
