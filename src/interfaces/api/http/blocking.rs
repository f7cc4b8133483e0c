//! Runs long computations outside the threads that serve requests.

use ampora_base::tasks::Tasks;

use super::problem::{Code, Problem};

/// Runs work on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let result = Tasks::new().spawn_blocking(work).await;
    result.map_err(|error| Problem::new(Code::Internal, error))
}
