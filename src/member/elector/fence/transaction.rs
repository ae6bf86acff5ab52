//! Fences a transaction of the application's own database driver.

use std::panic::Location;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::resource::{Database, Fetch};
use super::{FenceError, FencedResource, postgres, sqlite};
use crate::host::heap::boxed;
use crate::member::elector::{BoxError, Leadership};

impl FencedResource {
    /// Locks the resource in `transaction`, checks the token and the lease, and returns the
    /// transaction for your writes.
    ///
    /// An attempt's first call in a database creates the fence's tables if they are missing. So does
    /// its first call for a resource in another schema. If a later call's search path has no fence,
    /// it uses that of the resource's first call, so make that with the same path in each attempt.
    /// If a migration has dropped the tables, the call is refused.
    ///
    /// An attempt that ends after this call can still commit. Its retry waits for that commit.
    ///
    /// `fetch` runs a statement without parameters, and returns the first column of its first row,
    /// which is text. Return the driver's error as it is.
    ///
    /// # Errors
    /// The transaction is dropped, which rolls it back. Return the [`FenceError`] from the job, the
    /// step or the work.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future drops the transaction, which rolls it back.
    #[track_caller]
    pub fn fence<T, E: Into<BoxError>>(
        &self,
        lead: &Leadership,
        transaction: T,
        fetch: impl AsyncFnMut(&mut T, String) -> Result<Option<String>, E>,
    ) -> impl Future<Output = Result<T, FenceError>> {
        // An `async fn` cannot track its caller.
        self.fence_from(Location::caller(), lead, transaction, fetch)
    }

    async fn fence_from<T, E: Into<BoxError>>(
        &self,
        caller: &'static Location<'static>,
        lead: &Leadership,
        transaction: T,
        fetch: impl AsyncFnMut(&mut T, String) -> Result<Option<String>, E>,
    ) -> Result<T, FenceError> {
        let mut connection = Connection { transaction, fetch };
        match self.database {
            Database::Postgres => postgres::fence(self, lead, caller, &mut connection).await?,
            Database::Sqlite => sqlite::fence(self, lead, &mut connection).await?,
        }

        // The tables may have lost a newer token, and attempts share theirs. A successor or a retry
        // that starts after this check waits for the lock.
        if !lead.holds_lease() {
            return Err(FenceError::Ended(lead.loss_cause()));
        }
        Ok(connection.transaction)
    }

    /// Like [`fence`](Self::fence), for a driver that blocks the thread, such as rusqlite.
    ///
    /// # Errors
    /// Those of [`fence`](Self::fence).
    #[track_caller]
    pub fn fence_blocking<T, E: Into<BoxError>>(
        &self,
        lead: &Leadership,
        transaction: T,
        mut fetch: impl FnMut(&mut T, String) -> Result<Option<String>, E>,
    ) -> Result<T, FenceError> {
        let fetch = async |transaction: &mut T, statement| fetch(transaction, statement);
        let fenced = pin!(self.fence(lead, transaction, fetch));
        match fenced.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => unreachable!("the fence awaits nothing but `fetch`"),
        }
    }
}

/// The caller's transaction, with the function that runs a statement in it.
struct Connection<T, F> {
    transaction: T,
    fetch: F,
}

impl<T, E, F> Fetch for Connection<T, F>
where
    E: Into<BoxError>,
    F: AsyncFnMut(&mut T, String) -> Result<Option<String>, E>,
{
    async fn fetch(&mut self, statement: String) -> Result<Option<String>, BoxError> {
        boxed(|| (self.fetch)(&mut self.transaction, statement)).await.map_err(Into::into)
    }
}
