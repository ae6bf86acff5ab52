//! The state machine alone: the rules of the Raft paper, and those that hustings adds.

mod support;

mod protocol {
    mod cluster;
    mod paper;
    mod rules;
    mod twins;
}
