//! Tasks, and work that would block them.

use crate::driver::on_glommio;

/// Starts a task, which is polled once before this returns, and which goes on if the returned future is dropped.
pub fn spawn<T: 'static>(task: impl Future<Output = T> + 'static) -> impl Future<Output = Option<T>> {
    glommio::spawn_local(task).detach()
}

/// Lets every other runnable task of this executor run once.
pub async fn yield_now() {
    glommio::executor().yield_now().await;
}

/// Yields if the preempt timer has fired.
pub async fn yield_if_needed() {
    glommio::executor().yield_if_needed().await;
}

/// Runs `work` on the executor's blocking pool.
pub async fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    on_glommio(glommio::executor().spawn_blocking(work)).await
}
