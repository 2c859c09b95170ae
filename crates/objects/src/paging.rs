//! Ends a listing whose store never stops returning page tokens, which would otherwise hang a command or exhaust its memory.
//!
//! A correct store may return many empty pages, such as S3 among the delete markers of a versioned bucket. The limits must stay far above
//! what any archive needs.

use object_store::ListResult;
use object_store::path::Path;

/// The number of consecutive pages without a later name at which a listing fails.
const STALLED_PAGES_MAX: u64 = if cfg!(test) { 10 } else { 10_000 };
/// The maximum number of names in a listing. An archiver with the default interval writes that many objects in 30 years.
const NAMES_MAX: usize = if cfg!(test) { 30 } else { 100_000_000 };

/// What a listing has returned so far.
#[derive(Default)]
pub(crate) struct ListingProgress {
    pages: u64,
    names: usize,
    highest_name: Option<Path>,
    stalled_pages: u64,
    /// The token of the last page whose number is a power of two. A listing that runs in a cycle eventually returns it again.
    earlier_token: String,
}

impl ListingProgress {
    pub(crate) fn add(&mut self, page: &ListResult) {
        self.pages += 1;
        self.names += page.objects.len() + page.common_prefixes.len();
        let highest = page.objects.iter().map(|object| &object.location).chain(&page.common_prefixes).max();
        if highest > self.highest_name.as_ref() {
            self.highest_name = highest.cloned();
            self.stalled_pages = 0;
        } else {
            self.stalled_pages += 1;
        }
    }

    /// Fails if the listing must not continue with `token`, which came with the last page.
    pub(crate) fn check_next(&mut self, token: &str) -> Result<(), String> {
        if token == self.earlier_token {
            return Err("the listing repeats a page".to_owned());
        }
        if self.pages.is_power_of_two() {
            token.clone_into(&mut self.earlier_token);
        }
        if self.stalled_pages >= STALLED_PAGES_MAX {
            return Err(format!(
                "the listing does not end, although its last {STALLED_PAGES_MAX} pages had no new name. Check the store and any proxy. In \
                 a versioned bucket, remove the expired delete markers"
            ));
        }
        if self.names > NAMES_MAX {
            return Err(format!("the listing does not end after {NAMES_MAX} names. Check the store and any proxy"));
        }
        Ok(())
    }
}
