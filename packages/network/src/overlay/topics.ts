// The two gossip topics of a network. Messages on other topics are refused. The number at the end of each name is the version of the
// message format (§16).

export function headTopicName(network: string): string {
  return `/instar/${network}/heads/1`
}

export function announcementTopicName(network: string): string {
  return `/instar/${network}/announcements/1`
}
