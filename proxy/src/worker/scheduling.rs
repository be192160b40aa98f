//! Linux scheduler settings for a worker's thread (sched(7)). None requires privileges; if a sandbox refuses
//! a call, the thread runs as before.

#[cfg(target_os = "linux")]
pub(crate) use linux::{Cores, is_ordinary, set_batch};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{Cores, is_ordinary, set_batch};

#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
mod linux {
    use libc::cpu_set_t;

    /// Returns true if the thread has the default policy, SCHED_OTHER.
    pub(crate) fn is_ordinary() -> bool {
        // SAFETY: queries the calling thread; no memory is involved.
        unsafe { libc::sched_getscheduler(0) == libc::SCHED_OTHER }
    }

    pub(crate) fn set_batch(on: bool) {
        let policy = if on {
            libc::SCHED_BATCH
        } else {
            libc::SCHED_OTHER
        };
        // SAFETY: `sched_param` contains only integers, for which zeroes are valid; the call only reads it.
        unsafe { libc::sched_setscheduler(0, policy, &std::mem::zeroed()) };
    }

    /// The numbers of the cores that a thread may run on.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(crate) struct Cores(pub(crate) Vec<usize>);

    const SET_SIZE: usize = libc::CPU_SETSIZE as usize;

    fn empty_set() -> cpu_set_t {
        // SAFETY: a CPU set contains only integers, and all zeroes is the empty set.
        unsafe { std::mem::zeroed() }
    }

    impl Cores {
        /// Returns the cores that the operator currently allows: those of the main thread, which is not a
        /// worker.
        pub(crate) fn of_process() -> Option<Cores> {
            Cores::of(std::process::id().try_into().ok()?)
        }

        #[cfg(test)]
        pub(crate) fn of_this_thread() -> Option<Cores> {
            Cores::of(0)
        }

        fn of(thread: libc::pid_t) -> Option<Cores> {
            let mut set = empty_set();
            // SAFETY: the call writes at most the given size, which is the size of the set.
            let failed = unsafe { libc::sched_getaffinity(thread, size_of_val(&set), &mut set) };
            // SAFETY: every index below `SET_SIZE` is within the set.
            let cores = (0..SET_SIZE).filter(|&core| unsafe { libc::CPU_ISSET(core, &set) });
            (failed == 0).then(|| Cores(cores.collect()))
        }

        /// Restricts the calling thread to these cores.
        pub(crate) fn set_affinity(&self) {
            let mut set = empty_set();
            for &core in self.0.iter().filter(|&&core| core < SET_SIZE) {
                // SAFETY: as above.
                unsafe { libc::CPU_SET(core, &mut set) };
            }
            // SAFETY: the call reads at most the given size, which is the size of the set.
            unsafe { libc::sched_setaffinity(0, size_of_val(&set), &set) };
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    pub(crate) fn is_ordinary() -> bool {
        false
    }

    pub(crate) fn set_batch(_on: bool) {}

    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(crate) struct Cores(pub(crate) Vec<usize>);

    impl Cores {
        pub(crate) fn of_process() -> Option<Cores> {
            None
        }

        pub(crate) fn set_affinity(&self) {}
    }
}
