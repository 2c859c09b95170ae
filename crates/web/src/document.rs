//! The web page as one HTML document, put together from `page/`, with its content security policy.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_http::Response;
use sha2::{Digest as _, Sha256};

const MARKUP: &str = include_str!("../page/index.html");
const STYLE: &str = include_str!("../page/style.css");
const SCRIPT: &str = concat!(
    include_str!("../page/common.js"),
    include_str!("../page/chart.js"),
    include_str!("../page/overview.js"),
    include_str!("../page/lists.js"),
    include_str!("../page/top.js"),
    include_str!("../page/roles.js"),
    include_str!("../page/value.js"),
    include_str!("../page/tree.js"),
    include_str!("../page/history.js"),
    include_str!("../page/dialogs.js"),
    include_str!("../page/main.js"),
);

static HTML: LazyLock<String> = LazyLock::new(|| {
    let style = format!("<style>{STYLE}</style>");
    let script = format!("<script type=\"module\">{SCRIPT}</script>");
    MARKUP.replace("<!-- style -->", &style).replace("<!-- script -->", &script)
});

/// Allows only the embedded script and style. Trusted Types are required but no policy is allowed, so the script cannot inject markup.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    // Browsers normalize line ends before they hash, and a checkout may have CRLF.
    let hash = |text: &str| STANDARD.encode(Sha256::digest(text.replace("\r\n", "\n")));
    format!(
        "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; connect-src 'self'; img-src data:; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
        hash(SCRIPT),
        hash(STYLE)
    )
});

/// The response to `GET /`.
#[must_use]
pub fn document() -> Response {
    Response::new(200, "text/html; charset=utf-8", HTML.as_str()).with_header("Content-Security-Policy", POLICY.as_str())
}
