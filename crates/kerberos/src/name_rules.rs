//! `auth_to_local` rules, which map a principal to a short name, in the syntax of ZooKeeper's `KerberosName`.

use regex_lite::Regex;

use crate::{Error, Result, bail};

/// A list of `DEFAULT` and `RULE:[components:format](filter)s/pattern/replacement/g`. The first rule that applies decides.
#[derive(Clone, Debug)]
pub struct NameRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Custom { components: usize, format: Template, filter: Option<Regex>, substitution: Option<Substitution> },
}

#[derive(Clone, Debug)]
struct Substitution {
    pattern: Regex,
    replacement: Template,
    global: bool,
}

/// A text with references such as `$1`.
#[derive(Clone, Debug)]
struct Template(Vec<Piece>);

#[derive(Clone, Debug)]
enum Piece {
    Literal(char),
    Reference(usize),
}

impl NameRules {
    /// Parses a list of rules. Their regular expressions cannot use look-around or backreferences.
    pub fn parse(rules: &str) -> Result<Self> {
        let mut rest = rules.trim();
        let mut parsed = Vec::new();
        while !rest.is_empty() {
            let (rule, after) = Rule::parse(rest).map_err(|error| Error::new(format!("auth_to_local: {error}, at {rest}")))?;
            parsed.push(rule);
            rest = after.trim_start();
        }
        Ok(Self(parsed))
    }

    /// Maps `principal` to its short name. A name without a realm is returned unchanged.
    pub fn short_name(&self, principal: &str, default_realm: &str) -> Result<String> {
        let Some((name, realm)) = principal.split_once('@') else { return Ok(principal.into()) };
        let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
        // Reject escaped slashes, which would make a single-component name look like `service/host`.
        if parts.len() > 3 || name.contains(r"\/") || realm.contains(['/', '@']) {
            bail!("the principal {principal} has neither the form name@REALM nor service/host@REALM");
        }
        match self.0.iter().find_map(|rule| rule.apply(&parts, default_realm)) {
            Some(short) if short.contains(['/', '@']) => bail!("auth_to_local maps {principal} to {short}; the rule has to remove / and @"),
            Some(short) => Ok(short),
            None => bail!(
                "no auth_to_local rule applies to {principal}, and DEFAULT covers only the realm {default_realm:?}; \
                 add a rule to zookeeper.security.auth_to_local"
            ),
        }
    }
}

impl Rule {
    /// The rule at the start of `text`, and what follows it.
    fn parse(text: &str) -> Result<(Self, &str)> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Self::Default, rest));
        }
        let syntax = || Error::new("expected DEFAULT or RULE:[n:format](filter)s/pattern/replacement/".into());
        let (components, rest) = text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(':')).ok_or_else(syntax)?;
        let components = components.parse().map_err(|_| syntax())?;
        let (format, mut rest) = rest.split_once(']').ok_or_else(syntax)?;
        let mut filter = None;
        let mut substitution = None;
        if let Some(inner) = rest.strip_prefix('(') {
            let (pattern, after) = inner.split_once(')').ok_or_else(syntax)?;
            filter = Some(compile(&format!("^(?:{pattern})$"))?);
            rest = after;
        }
        if let Some(inner) = rest.strip_prefix("s/") {
            let (pattern, after) = inner.split_once('/').ok_or_else(syntax)?;
            let (replacement, after) = after.split_once('/').ok_or_else(syntax)?;
            let pattern = compile(pattern)?;
            let replacement = Template::parse(replacement, pattern.captures_len() - 1, true)?;
            substitution = Some(Substitution { pattern, replacement, global: after.starts_with('g') });
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        Ok((Self::Custom { components, format: Template::parse(format, components, false)?, filter, substitution }, rest))
    }

    /// `parts` are the realm and then the components.
    fn apply(&self, parts: &[&str], default_realm: &str) -> Option<String> {
        let Self::Custom { components, format, filter, substitution } = self else {
            return (parts[0] == default_realm).then(|| parts[1].into());
        };
        let name = (parts.len() - 1 == *components).then(|| format.expand(parts))?;
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        Some(substitution.as_ref().map(|substitution| substitution.apply(&name)).unwrap_or(name))
    }
}

impl Substitution {
    /// Does not use `Regex::replace_all`, which skips an empty match directly after another match. Java replaces such a match.
    fn apply(&self, name: &str) -> String {
        let mut result = String::new();
        let mut copied = 0;
        let mut from = 0;
        while from <= name.len()
            && let Some(groups) = self.pattern.captures_at(name, from)
            && let Some(whole) = groups.get(0)
        {
            result += &name[copied..whole.start()];
            result += &self.replacement.expand(&groups.iter().map(|group| group.map_or("", |group| group.as_str())).collect::<Vec<_>>());
            copied = whole.end();
            from = copied + if whole.is_empty() { name[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
            if !self.global {
                break;
            }
        }
        result + &name[copied..]
    }
}

/// Compiles a regular expression. Also supports Java's `\Q…\E` quoting, which Cloudera Manager puts around realms.
fn compile(pattern: &str) -> Result<Regex> {
    let mut plain = String::new();
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once(r"\Q")
        && let Some((quoted, after)) = after.split_once(r"\E")
    {
        plain = plain + before + &regex_lite::escape(quoted);
        rest = after;
    }
    Regex::new(&(plain + rest)).map_err(|error| Error::new(error.to_string()))
}

impl Template {
    fn parse(text: &str, highest: usize, has_escapes: bool) -> Result<Self> {
        let mut characters = text.chars();
        let mut pieces = Vec::new();
        while let Some(character) = characters.next() {
            pieces.push(match character {
                '\\' if has_escapes => Piece::Literal(characters.next().unwrap_or('\\')),
                '$' => match characters.next().and_then(|digit| digit.to_digit(10)) {
                    Some(number) if number as usize <= highest => Piece::Reference(number as usize),
                    _ => bail!("$ has to be followed by a number from 0 to {highest}"),
                },
                _ => Piece::Literal(character),
            });
        }
        Ok(Self(pieces))
    }

    fn expand(&self, values: &[&str]) -> String {
        let text = |piece: &Piece| match piece {
            Piece::Literal(character) => character.to_string(),
            Piece::Reference(number) => values[*number].into(),
        };
        self.0.iter().map(text).collect()
    }
}
