//! Lists a subtree in the order of `ls -R` (`ZKUtil.visitSubTreeDFS`): first all children of a znode by name, then each child's
//! descendants.

use paddock_proto::error_code::ErrorCode;

use super::walk::{ListWalk, full_path};
use crate::context::Context;
use crate::failure::{At, Failure};

/// Calls `visit` with the path of each znode. Skips znodes that are deleted during the walk. If a znode cannot be listed, the walk
/// continues and returns that error at the end.
///
/// # Errors
/// When `path` cannot be listed, `visit` fails, or the connection breaks.
pub(crate) fn visit(context: &Context, path: &str, watch: bool, mut visit: impl FnMut(&str) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut walk = ListWalk::new(&context.session()?.full_path(path), watch);
    // The session is not locked while `visit` runs, so it stays alive if the output blocks.
    let mut next = || walk.next(&mut *context.session()?).at(path);
    let mut refused = None;
    while let Some((below, list)) = next()? {
        let is_root = below == "/";
        match list {
            Ok(parent) => {
                if is_root {
                    visit(path)?;
                }
                parent.children().try_for_each(|child| visit(&full_path(path, &child)))?;
            }
            Err(ErrorCode::NO_NODE) if !is_root => {}
            Err(code) => refused = refused.or(Some(Failure::Refused { code, path: full_path(path, &below) })),
        }
    }
    refused.map_or(Ok(()), Err)
}

/// Collects all paths of a subtree, in the order of `visit`.
pub(crate) fn paths(context: &Context, path: &str) -> Result<Vec<String>, Failure> {
    let mut paths = Vec::new();
    visit(context, path, false, |path| {
        paths.push(path.to_owned());
        Ok(())
    })?;
    Ok(paths)
}
