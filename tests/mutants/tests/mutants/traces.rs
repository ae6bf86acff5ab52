//! The checker of traces sees what members export, and nothing else: simulated clusters that keep the
//! rules must raise no alarm, and of those that break one it must find that.

mod evidence;
mod faults;
mod honest;
mod members;
mod otlp;
