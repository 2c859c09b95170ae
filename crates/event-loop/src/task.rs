//! Runs futures as event loop handlers, and provides sockets that those futures can await.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, Read};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

use crate::{EventLoop, Handler, Next, Ready, Registration};

/// The maximum size of one read.
const READ_BYTES_MAX: usize = 256 << 10;

thread_local! {
    /// A reusable read buffer. Safe code cannot read into the spare capacity of a `BytesMut`, and zeroing that capacity costs more than
    /// copying the received bytes.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES_MAX]);
}

impl Wake for Registration {
    fn wake(self: Arc<Self>) {
        Self::wake(&self);
    }
}

struct Task {
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
    waker: Waker,
}

impl Handler for Task {
    fn run(&mut self, _: Ready) -> Next {
        match self.future.as_mut().poll(&mut Context::from_waker(&self.waker)) {
            Poll::Ready(()) => Next::Done,
            Poll::Pending => Next::Wait(None),
        }
    }
}

impl EventLoop {
    /// Runs a future on the threads of the loop, until it ends or the loop is stopped.
    pub fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) {
        let index = self.state.lock().queue.reserve();
        let waker = Arc::new(Registration { event_loop: Arc::clone(self), index }).into();
        self.unlock(self.end_run(index, Box::new(Task { future: Box::pin(future), waker }), Next::Again));
    }
}

/// A stream's unconsumed readiness events, and the tasks that wait for them.
#[derive(Default)]
struct Waiting {
    ready: Ready,
    /// Set if the last read filled its buffer. The reader then yields to other handlers before it reads again.
    must_yield: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
    is_dropped: bool,
}

/// The handler of a stream.
struct Watcher(Arc<Mutex<Waiting>>);

impl Handler for Watcher {
    fn run(&mut self, ready: Ready) -> Next {
        let mut waiting = self.0.lock();
        waiting.ready.add(ready);
        let wakers = [waiting.reader.take_if(|_| ready.is_readable), waiting.writer.take_if(|_| ready.is_writable)];
        let next = if waiting.is_dropped { Next::Done } else { Next::Wait(None) };
        drop(waiting);
        wakers.into_iter().flatten().for_each(Waker::wake);
        next
    }
}

/// A socket that an event loop polls, usable from futures on any executor. One task may wait to read, and one to write.
pub struct Stream {
    socket: TcpStream,
    waiting: Arc<Mutex<Waiting>>,
    registration: Registration,
}

impl Stream {
    /// Takes a non-blocking socket.
    ///
    /// # Errors
    /// When the system refuses to poll one more socket.
    pub fn new(socket: TcpStream, event_loop: &Arc<EventLoop>) -> io::Result<Self> {
        let waiting = Arc::default();
        let mut place = None;
        event_loop.add(socket.as_raw_fd(), |registration| {
            place = Some(registration);
            (Box::new(Watcher(Arc::clone(&waiting))), Next::Wait(None))
        })?;
        Ok(Self { socket, waiting, registration: place.expect("it was added") })
    }

    /// The socket, which any thread may write to.
    #[must_use]
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Reads at most `bytes_max` bytes, and passes them to `take`. An empty slice means end of input.
    ///
    /// # Errors
    /// When the read fails.
    pub fn poll_read<T>(&self, context: &Context<'_>, bytes_max: usize, take: impl FnOnce(&[u8]) -> T) -> Poll<io::Result<T>> {
        SCRATCH.with_borrow_mut(|scratch| {
            let space = &mut scratch[..bytes_max.min(READ_BYTES_MAX)];
            let read = self.poll_receive(context, space.len(), || (&self.socket).read(space));
            read.map_ok(|bytes| take(&space[..bytes]))
        })
    }

    /// Reads once, directly into the spare capacity of `buffer`, which must have some. Zero bytes mean the end of the input.
    ///
    /// # Errors
    /// When the read fails.
    pub fn poll_read_into(&self, context: &Context<'_>, buffer: &mut Vec<u8>) -> Poll<io::Result<usize>> {
        let space = buffer.capacity() - buffer.len();
        self.poll_receive(context, space, || Ok(rustix::io::read(&self.socket, rustix::buffer::spare_capacity(buffer))?))
    }

    /// Calls `receive`, which reads at most `space` bytes, if the socket is readable.
    fn poll_receive(&self, context: &Context<'_>, space: usize, receive: impl FnOnce() -> io::Result<usize>) -> Poll<io::Result<usize>> {
        let mut waiting = self.waiting.lock();
        if std::mem::take(&mut waiting.must_yield) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        // Hold the lock during the read, so that a concurrent event is not lost and applies to the next read.
        let read = if waiting.ready.is_readable { receive() } else { Err(io::ErrorKind::WouldBlock.into()) };
        if let Ok(bytes) = read {
            // A short read has emptied the socket (epoll(7)), so no second call has to find that out.
            waiting.must_yield = bytes > 0 && bytes == space;
            waiting.ready.is_readable = bytes == 0 || waiting.must_yield || waiting.ready.is_read_closed;
        }
        if read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            waiting.ready.is_readable = false;
            waiting.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(read)
    }

    /// Waits until the socket is writable.
    ///
    /// # Errors
    /// When the epoll registration cannot be changed.
    pub async fn writable(&self) -> io::Result<()> {
        self.waiting.lock().ready.is_writable = false;
        self.registration.await_writable(self.socket.as_raw_fd())?;
        poll_fn(|context| {
            let mut waiting = self.waiting.lock();
            waiting.writer = Some(context.waker().clone());
            if waiting.ready.is_writable { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
        .await
    }
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.socket.fmt(formatter)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.waiting.lock().is_dropped = true;
        self.registration.wake();
    }
}
