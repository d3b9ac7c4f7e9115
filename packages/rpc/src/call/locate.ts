/**
 * The name of the built-in query with which a client requests a member's addresses from a peer. The request body is the member's id as
 * text, and the result has one address per line. The peer ignores the class and the version in the call header.
 */
export const locateMemberMethod = '$locate'
