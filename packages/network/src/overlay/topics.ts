// The two gossip topics of a network. Messages on other topics are refused. The number at the end of each name is the version of the
// message format (§16). Every message carries its topic's name, so the names contain only a prefix of the network id to save bytes.

export function trustHeadsTopicName(network: string): string {
  return `/instar/${network.slice(0, 8)}/heads/2`
}

export function announcementTopicName(network: string): string {
  return `/instar/${network.slice(0, 8)}/announcements/2`
}
