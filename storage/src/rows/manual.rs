//! Rows without a writer thread, for simulations that decide when rows are written.

use std::io;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex, RwLock};
use tokio::sync::watch;

use super::journal::{Journal, JournalSize, RowsHeader};
use super::{Rows, Shared, remove_other_generations};
use crate::disk::Disk;
use crate::flush::Flusher;
use crate::kv::{FatalErrorHandler, Kv};

impl Rows {
    /// Opens the rows in `kv` without a thread. Only [`Rows::write_once`] writes them.
    ///
    /// # Errors
    /// Fails if the header cannot be read.
    pub fn manual(
        kv: Arc<dyn Kv>,
        flusher: Flusher,
        disk: Option<Disk>,
        on_fatal_error: FatalErrorHandler,
    ) -> io::Result<Arc<Self>> {
        let header = RowsHeader::read(&*kv)?;
        remove_other_generations(&*kv, header.generation)?;
        let shared = Arc::new(Shared {
            kv,
            flusher,
            disk,
            on_fatal_error,
            pending: Mutex::default(),
            wake: Condvar::new(),
            durable: watch::Sender::new(header.applied.index()),
            generation: RwLock::new(header.generation),
            journal: Mutex::new(Journal::new(header, JournalSize::default())),
        });
        Ok(Arc::new(Self { shared }))
    }

    /// Writes all waiting rows, as the writer thread would do after its delay.
    pub fn write_once(&self) {
        let urgent = std::mem::take(&mut self.shared.pending.lock().urgent);
        self.shared.write_and_notify(urgent);
    }
}
