// This file must not import zod. The CLI loads these constants on every start, before it knows which command will run.

/** Matches a channel's name. `all` is reserved, because it means every channel on the command line. */
export const channelPattern = /^(?!all$)[a-z][a-z0-9.-]{0,29}$/

/** The default release channel. Peers follow it, and releases are published to it, unless another channel is named. */
export const stableChannel = 'stable'
