//! What a worker asks of Linux's scheduler for its own thread (sched(7)). None of it needs a privilege;
//! where a sandbox refuses it, the thread runs as before.

#[cfg(target_os = "linux")]
pub(crate) use linux::{Cores, is_ordinary, set_batch};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{Cores, is_ordinary, set_batch};

#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
mod linux {
    use libc::cpu_set_t;

    /// False if an operator has chosen the thread's policy.
    pub(crate) fn is_ordinary() -> bool {
        // SAFETY: asks about the calling thread; no memory is involved.
        unsafe { libc::sched_getscheduler(0) == libc::SCHED_OTHER }
    }

    pub(crate) fn set_batch(on: bool) {
        let policy = if on {
            libc::SCHED_BATCH
        } else {
            libc::SCHED_OTHER
        };
        // SAFETY: sched_param is integers alone, for which zeroes are valid; the call only reads it.
        unsafe { libc::sched_setscheduler(0, policy, &std::mem::zeroed()) };
    }

    /// Cores that a thread may run on, by their numbers.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(crate) struct Cores(pub(crate) Vec<usize>);

    const SET_SIZE: usize = libc::CPU_SETSIZE as usize;

    fn empty_set() -> cpu_set_t {
        // SAFETY: a set is integers alone, and zeroes are the empty one.
        unsafe { std::mem::zeroed() }
    }

    impl Cores {
        /// Those of the process's first thread, which is no worker: what an operator has allowed, as of now.
        pub(crate) fn of_process() -> Option<Cores> {
            Cores::of(std::process::id().try_into().ok()?)
        }

        #[cfg(test)]
        pub(crate) fn of_this_thread() -> Option<Cores> {
            Cores::of(0)
        }

        fn of(thread: libc::pid_t) -> Option<Cores> {
            let mut set = empty_set();
            // SAFETY: the call writes no more than the size that it is given, which is the set's.
            let failed = unsafe { libc::sched_getaffinity(thread, size_of_val(&set), &mut set) };
            // SAFETY: all numbers below SET_SIZE are in a set.
            let cores = (0..SET_SIZE).filter(|&core| unsafe { libc::CPU_ISSET(core, &set) });
            (failed == 0).then(|| Cores(cores.collect()))
        }

        /// The calling thread runs on these from now on.
        pub(crate) fn run_there(&self) {
            let mut set = empty_set();
            for &core in self.0.iter().filter(|&&core| core < SET_SIZE) {
                // SAFETY: as above.
                unsafe { libc::CPU_SET(core, &mut set) };
            }
            // SAFETY: the call reads no more than the size that it is given, which is the set's.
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

        pub(crate) fn run_there(&self) {}
    }
}
