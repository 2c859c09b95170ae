//! Lists a subtree in the order of `ls -R` (`ZKUtil.visitSubTreeDFS`): first all children of a znode by name, then each child's
//! descendants.

use std::collections::VecDeque;

use paddock_proto::error_code::ErrorCode;

use crate::context::Context;
use crate::failure::{At, Failure};

/// The number of getChildren requests in one batch.
const BATCH: usize = 500;

/// The children of one znode.
struct Siblings {
    paths: Vec<String>,
    /// `asked` counts the siblings whose children have been requested, and `visited` those whose children have been processed.
    asked: usize,
    visited: usize,
    lists: VecDeque<Result<Vec<String>, ErrorCode>>,
}

/// Calls `visit` with the path of each znode. Skips znodes that are deleted during the walk. If a znode cannot be listed, the walk
/// continues and returns that error at the end.
///
/// # Errors
/// When `path` cannot be listed, `visit` fails, or the connection breaks.
pub fn visit(context: &Context, path: &str, watch: bool, mut visit: impl FnMut(&str) -> Result<(), Failure>) -> Result<(), Failure> {
    let names = context.session()?.children(path, watch).at(path)?;
    visit(path)?;
    let mut refused = None;
    let mut levels = vec![level(path, names, &mut visit)?];
    while let Some(top) = levels.last_mut() {
        if top.visited == top.paths.len() {
            levels.pop();
            continue;
        }
        if top.lists.is_empty() {
            let end = (top.asked + BATCH).min(top.paths.len());
            top.lists = context.session()?.children_of(&top.paths[top.asked..end], watch)?.into();
            top.asked = end;
        }
        let path = std::mem::take(&mut top.paths[top.visited]);
        top.visited += 1;
        match top.lists.pop_front().unwrap_or(Err(ErrorCode::NO_NODE)) {
            Ok(names) if names.is_empty() => {}
            Ok(names) => levels.push(level(&path, names, &mut visit)?),
            Err(ErrorCode::NO_NODE) => {}
            Err(code) => refused = refused.or(Some(Failure::Refused { code, path })),
        }
    }
    refused.map_or(Ok(()), Err)
}

/// Collects all paths of a subtree, in the order of `visit`.
pub fn paths(context: &Context, path: &str) -> Result<Vec<String>, Failure> {
    let mut paths = Vec::new();
    visit(context, path, false, |path| {
        paths.push(path.to_owned());
        Ok(())
    })?;
    Ok(paths)
}

fn level(parent: &str, mut names: Vec<String>, visit: &mut impl FnMut(&str) -> Result<(), Failure>) -> Result<Siblings, Failure> {
    names.sort_unstable();
    let parent = if parent == "/" { "" } else { parent };
    let paths: Vec<String> = names.into_iter().map(|name| format!("{parent}/{name}")).collect();
    paths.iter().try_for_each(|path| visit(path))?;
    Ok(Siblings { paths, asked: 0, visited: 0, lists: VecDeque::new() })
}
