//! Compression of snapshots: gzip, and snappy in the xerial container (docs/protocol/files.md §4.5).

use std::io::{self, Read, Write};
use std::path::Path;

use flate2::Compression as Level;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use crate::storage::error::{IoContext, StorageError};
use crate::storage::fs::FileSystem;

/// How a snapshot file is compressed (`snapshot.compression.method`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Snappy blocks in the xerial container.
    Snappy,
}

impl Compression {
    /// The suffix of the file name.
    #[must_use]
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Snappy => ".snappy",
        }
    }
}

/// Detects a snapshot file's compression from its magic bytes, falling back to the file extension.
///
/// # Errors
/// When the file cannot be read.
pub(crate) fn compression_of(fs: &dyn FileSystem, path: &Path) -> Result<Compression, StorageError> {
    let mut head = [0; XERIAL_MAGIC.len()];
    let read = fs.open(path).context("open", path)?.read_at(&mut head, 0).context("read", path)?;
    let of_name = || match path.extension().and_then(|extension| extension.to_str()) {
        Some("gz") => Compression::Gzip,
        Some("snappy") => Compression::Snappy,
        _ => Compression::None,
    };
    Ok(compression_of_head(&head[..read]).unwrap_or_else(of_name))
}

/// Detects the compression from a snapshot's first bytes.
pub(super) fn compression_of_head(head: &[u8]) -> Option<Compression> {
    match head {
        [0x1f, 0x8b, ..] => Some(Compression::Gzip),
        [b'Z', b'K', b'S', b'N', ..] => Some(Compression::None),
        _ => head.starts_with(&XERIAL_MAGIC).then_some(Compression::Snappy),
    }
}

const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Size of the xerial header: the magic bytes, the version, and the oldest compatible version.
const XERIAL_HEADER_BYTES: usize = 16;
/// Uncompressed bytes of a block (`SnappyOutputStream`).
const BLOCK_BYTES: usize = 32 << 10;
/// A block larger than this is treated as corrupt.
const BLOCK_BYTES_MAX: usize = 64 << 20;

/// A writer that compresses its input.
pub(super) enum Encoder<W: Write> {
    Plain(W),
    Gzip(Box<GzEncoder<W>>),
    Snappy { inner: W, block: Vec<u8> },
}

impl<W: Write> Encoder<W> {
    pub(in crate::storage) fn new(compression: Compression, mut inner: W) -> io::Result<Self> {
        Ok(match compression {
            Compression::None => Self::Plain(inner),
            Compression::Gzip => Self::Gzip(Box::new(GzEncoder::new(inner, Level::default()))),
            Compression::Snappy => {
                inner.write_all(&XERIAL_MAGIC)?;
                inner.write_all(&[0, 0, 0, 1, 0, 0, 0, 1])?;
                Self::Snappy { inner, block: Vec::with_capacity(BLOCK_BYTES) }
            }
        })
    }

    pub(in crate::storage) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(inner) => inner.write_all(bytes),
            Self::Gzip(inner) => inner.write_all(bytes),
            Self::Snappy { inner, block } => {
                while !bytes.is_empty() {
                    let (now, later) = bytes.split_at(bytes.len().min(BLOCK_BYTES - block.len()));
                    block.extend_from_slice(now);
                    bytes = later;
                    if block.len() == BLOCK_BYTES {
                        write_block(inner, block)?;
                    }
                }
                Ok(())
            }
        }
    }

    pub(in crate::storage) fn finish(self) -> io::Result<W> {
        match self {
            Self::Plain(inner) => Ok(inner),
            Self::Gzip(inner) => inner.finish(),
            Self::Snappy { mut inner, mut block } => {
                write_block(&mut inner, &mut block)?;
                Ok(inner)
            }
        }
    }
}

fn write_block(inner: &mut impl Write, block: &mut Vec<u8>) -> io::Result<()> {
    if block.is_empty() {
        return Ok(());
    }
    let compressed = snap::raw::Encoder::new().compress_vec(block).map_err(io::Error::other)?;
    inner.write_all(&(compressed.len() as u32).to_be_bytes())?;
    inner.write_all(&compressed)?;
    block.clear();
    Ok(())
}

/// Wraps `inner` in a reader that decompresses it.
pub(super) fn decoder<'a, R: Read + Send + 'a>(compression: Compression, mut inner: R) -> io::Result<Box<dyn Read + Send + 'a>> {
    Ok(match compression {
        Compression::None => Box::new(inner),
        Compression::Gzip => Box::new(GzDecoder::new(inner)),
        Compression::Snappy => {
            let mut header = [0; XERIAL_HEADER_BYTES];
            inner.read_exact(&mut header)?;
            if !header.starts_with(&XERIAL_MAGIC) {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the snappy header is missing"));
            }
            Box::new(SnappyReader { inner, block: Vec::new(), position: 0 })
        }
    })
}

struct SnappyReader<R> {
    inner: R,
    block: Vec<u8>,
    position: usize,
}

impl<R: Read> SnappyReader<R> {
    /// Loads the next block; false at the end of the file.
    fn next_block(&mut self) -> io::Result<bool> {
        let mut length = [0; 4];
        if self.inner.read(&mut length[..1])? == 0 {
            return Ok(false);
        }
        self.inner.read_exact(&mut length[1..])?;
        let length = u32::from_be_bytes(length) as usize;
        if length > BLOCK_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("invalid snappy block of {length} bytes")));
        }
        let mut compressed = Vec::new();
        (&mut self.inner).take(length as u64).read_to_end(&mut compressed)?;
        let bytes = snap::raw::decompress_len(&compressed).map_err(io::Error::other)?;
        if compressed.len() < length || bytes > BLOCK_BYTES_MAX {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.block = snap::raw::Decoder::new().decompress_vec(&compressed).map_err(io::Error::other)?;
        self.position = 0;
        Ok(true)
    }
}

impl<R: Read> Read for SnappyReader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.position == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let n = buf.len().min(self.block.len() - self.position);
        buf[..n].copy_from_slice(&self.block[self.position..self.position + n]);
        self.position += n;
        Ok(n)
    }
}
