/**
 * The built-in query with which a client asks a peer for the addresses of a member. Its body is the member's id as text, and its result
 * has one address in each line. The peer ignores the class and the version in its header.
 */
export const locateMethod = '$locate'
