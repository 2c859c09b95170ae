//! Makes a missing field or a null fail the rendering. MiniJinja's strict mode covers only part of that: its filters and the operator `~`
//! would write `null`, `0`, `None` or nothing into the file.

use std::sync::LazyLock;

use minijinja::machinery::{Token, tokenize};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Rest, ValueKind, ValueOrKwargs};
use minijinja::{AutoEscape, Environment, Error, State, UndefinedBehavior, Value, filters};

use super::engine::unknown;

/// The filters that turn their input, with all that it contains, into text or a number.
const CONVERTING: &str = "abs bool capitalize e escape float format indent int join lines lower max min pprint replace round safe string \
                          sum title upper urlencode";
/// The filters that leave the items of their input alone, and accept `none` as an argument.
const PASSING: &str = "attr batch chain count dictsort first groupby items last length list reverse slice sort split trim unique zip";
/// The filter that [`guard`] inserts.
const OPERAND: &str = "paddock_operand";

/// Holds the original filters, most of which MiniJinja does not export.
static BUILT_IN: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment
});

fn require_defined(state: &State<'_, '_>, value: &Value) -> Result<(), Error> {
    // `string` tells a missing field from the result of an `if` expression without `else`.
    if value.is_undefined() { filters::string(state, value).map(drop) } else { Ok(()) }
}

fn require_value(state: &State<'_, '_>, value: &Value) -> Result<(), Error> {
    if value.is_none() {
        Err(unknown("null", "cannot be used as a value; test for it, or use tojson"))
    } else {
        require_defined(state, value)
    }
}

/// Applies `check` to `value` and to all that it contains.
fn throughout(value: &Value, check: &dyn Fn(&Value) -> Result<(), Error>) -> Result<(), Error> {
    check(value)?;
    match value.kind() {
        ValueKind::Seq | ValueKind::Iterable => value.try_iter()?.try_for_each(|item| throughout(&item, check)),
        ValueKind::Map => value.try_iter().into_iter().flatten().try_for_each(|key| throughout(&value.get_item(&key)?, check)),
        _ => Ok(()),
    }
}

/// Checks the input and the arguments of a filter that does not convert them.
fn require_input(state: &State<'_, '_>, arguments: &[Value]) -> Result<(), Error> {
    arguments.iter().take(1).try_for_each(|input| require_value(state, input))?;
    arguments.iter().skip(1).try_for_each(|argument| require_defined(state, argument))
}

/// Replaces the formatter, and each filter except `default`.
pub(super) fn enforce(environment: &mut Environment<'_>) {
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_formatter(|output, state, value| {
        require_value(state, value)?;
        throughout(value, &|part| require_defined(state, part))?;
        minijinja::escape_formatter(output, state, value)
    });
    environment.add_filter(OPERAND, |state: &State<'_, '_>, value: Value| require_value(state, &value).map(|()| value));
    environment.add_filter("quote", |state: &State<'_, '_>, value: Value| {
        throughout(&value, &|part| require_value(state, part)).map(|()| format!("'{}'", value.to_string().replace('\'', r"'\''")))
    });
    for (names, converts) in [(CONVERTING, true), (PASSING, false), ("tojson", true)] {
        for name in names.split(' ') {
            environment.add_filter(name, move |state: &State<'_, '_>, arguments: Rest<ValueOrKwargs>| {
                let arguments = arguments.into_values();
                let check = |part: &Value| if name == "tojson" { require_defined(state, part) } else { require_value(state, part) };
                if converts {
                    arguments.iter().try_for_each(|argument| throughout(argument, &check))?;
                } else {
                    require_input(state, &arguments)?;
                }
                BUILT_IN.empty_state().apply_filter(name, &arguments)
            });
        }
    }
    // These filters look up other filters and tests, so they must run in the template's own environment.
    for (name, filter) in [
        ("map", Value::from_function(filters::map)),
        ("select", Value::from_function(filters::select)),
        ("reject", Value::from_function(filters::reject)),
        ("selectattr", Value::from_function(filters::selectattr)),
        ("rejectattr", Value::from_function(filters::rejectattr)),
    ] {
        environment.add_filter(name, move |state: &mut State<'_, '_>, arguments: Rest<ValueOrKwargs>| {
            let arguments = arguments.into_values();
            require_input(state, &arguments)?;
            filter.call(state, &arguments)
        });
    }
}

/// Passes both operands of each `~` and the sequence of each loop through a filter that rejects null, because MiniJinja has no hook for
/// those. The filter changes no other value, and the lines keep their numbers.
pub(super) fn guard(source: &str, syntax: &SyntaxConfig) -> String {
    guard_operands(&guard_loops(source, syntax.clone()), syntax.clone())
}

fn guard_loops(source: &str, syntax: SyntaxConfig) -> String {
    let tokens: Vec<_> = tokenize(source, false, syntax).map_while(Result::ok).collect();
    let mut guarded = String::new();
    let mut copied = 0;
    for tag in tokens.split_inclusive(|(token, _)| matches!(token, Token::BlockStart)) {
        let Some((Token::Ident("for"), _)) = tag.first() else { continue };
        let Some(start) = tag.iter().position(|(token, _)| matches!(token, Token::Ident("in"))) else { continue };
        let mut depth = 0_i64;
        let last = tag[start + 1..].array_windows().find(|[(previous, _), (token, _)]| {
            match previous {
                Token::ParenOpen | Token::BracketOpen | Token::BraceOpen => depth += 1,
                Token::ParenClose | Token::BracketClose | Token::BraceClose => depth -= 1,
                _ => {}
            }
            depth == 0 && !matches!(previous, Token::Dot) && matches!(token, Token::BlockEnd | Token::Ident("if" | "recursive"))
        });
        // The parser reports a syntax error.
        let Some([(_, span), _]) = last else { continue };
        let from = tag[start].1.end_offset as usize;
        let to = span.end_offset as usize;
        guarded.extend([&source[copied..from], " (", &source[from..to], ")|", OPERAND, " "]);
        copied = to;
    }
    guarded + &source[copied..]
}

fn guard_operands(source: &str, syntax: SyntaxConfig) -> String {
    // The parser reports a syntax error.
    let tokens: Vec<_> = tokenize(source, false, syntax).map_while(Result::ok).collect();
    let mut guarded = String::new();
    let mut copied = 0;
    let mut depth = 0_i64;
    // The bracket depths of the right operands that have not ended yet.
    let mut open = Vec::new();
    for [(previous, span), (token, _)] in tokens.array_windows() {
        match previous {
            Token::ParenOpen | Token::BracketOpen | Token::BraceOpen => depth += 1,
            Token::ParenClose | Token::BracketClose | Token::BraceClose => depth -= 1,
            Token::Tilde => open.push(depth),
            _ => {}
        }
        let continues = matches!(previous, Token::Tilde | Token::Dot | Token::Pipe | Token::Minus)
            || matches!(token, Token::Dot | Token::Pipe | Token::ParenOpen | Token::BracketOpen | Token::Str(_) | Token::String(_));
        let ends_operand = open.pop_if(|start| *start == depth && !continues).is_some() && !matches!(token, Token::Ident("is"));
        if ends_operand || matches!(token, Token::Tilde) {
            guarded.extend([&source[copied..span.end_offset as usize], "|", OPERAND, " "]);
            copied = span.end_offset as usize;
        }
    }
    guarded + &source[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(expression: &str) -> Result<String, Error> {
        render_body(&format!("{{{{ {expression} }}}}"))
    }

    fn render_body(body: &str) -> Result<String, Error> {
        let mut environment = Environment::new();
        enforce(&mut environment);
        let source = format!("é{{% set x = {{'null': none, 'port': 80, 'name': 'a b'}} %}}{body}");
        environment.render_str(&guard(&source, &SyntaxConfig::default()), ()).map(|text| text.replace('é', ""))
    }

    #[test]
    fn a_loop_over_null_fails() {
        for (head, expected) in [
            ("i in x.null", None),
            ("i in x['null'] if i", None),
            ("i in x.null or none recursive", None),
            ("i in x.null | default([1], true)", Some("1")),
            ("i in(x.null if false else [1, 2]) if i in [2]", Some("2")),
            ("i in [1] + [2] recursive", Some("12")),
            ("i in 'a' ~ x.port", Some("a80")),
            ("(i, j) in {'if': {'b': 1}}.if | items", Some("b")),
        ] {
            let rendered = render_body(&format!("{{%- for {head} -%}} {{% for k in [i] %}}{{{{ k }}}}{{% endfor %}}{{% endfor %}}"));
            assert_eq!(rendered.as_deref().ok(), expected, "{head}: {rendered:?}");
        }
    }

    #[test]
    fn every_filter_rejects_a_missing_field_and_null() {
        // The debug output is the only list of MiniJinja's filters, so this also notices a filter that a later version adds.
        let listing = format!("{:?}", Environment::new());
        let (_, names) = listing.split_once("filters: [").unwrap();
        let names: Vec<_> = names.split(']').next().unwrap().split('"').skip(1).step_by(2).chain(["quote"]).collect();
        assert!(names.len() > 40, "{names:?}");
        for name in names.into_iter().filter(|name| !["default", "d"].contains(name)) {
            assert!(render(&format!("x.missing | {name} is none")).unwrap_err().to_string().contains("undefined"), "{name}");
            let is_refused = render(&format!("x.null | {name} is none")).is_err_and(|why| why.to_string().contains("null"));
            assert_eq!(is_refused, name != "tojson", "{name}");
        }
    }

    #[test]
    fn arguments_items_and_operands_are_checked_too() {
        let uses = "'%s' | format(F); [1, F] | join; [F] | map('int') | list; 'a' ~ F; F ~ 'a'; 'a' ~ (F) ~ 'b'; 'a' ~ [F][0]; \
                    'a' ~ ('b' ~ F); 'a' | replace('a', F); {'a': F} | urlencode";
        for expression in uses.split("; ").flat_map(|text| ["x.null", "x.missing"].map(|field| text.replace('F', field))) {
            assert!(render(&expression).is_err(), "{expression}");
        }
        assert!(render("{'a': x.missing} | tojson").is_err() && render("[x.missing]").is_err());
    }

    #[test]
    fn a_template_can_handle_a_missing_field_and_null() {
        for (expression, expected) in [
            ("x.missing | default(1) | int", "1"),
            ("'p' ~ x.null | default(1, true) ~ x['port']", "p180"),
            ("[x.null] | tojson", "[null]"),
            ("'p' ~ x.null if x.null != none else 'no'", "no"),
            ("('p' ~ x.null is none) | lower", "ptrue"),
            ("('a' if false) | upper ~ '~' 'b' ~ -1 ~ 2 * 3", "~b-16"),
            ("[x] | selectattr('null', 'none') | map(attribute='name') | map('quote') | join", "'a b'"),
            ("x | items | list | length", "3"),
            ("x.name | split(none, 1) | sort(reverse=true) | join('<')", "b<a"),
            ("'<' | e", "&lt;"),
        ] {
            assert_eq!(render(expression).unwrap(), expected, "{expression}");
        }
    }
}
