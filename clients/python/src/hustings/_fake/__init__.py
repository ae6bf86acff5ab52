"""The scheduler of a member, for `FakeMember` and for running without a member."""
