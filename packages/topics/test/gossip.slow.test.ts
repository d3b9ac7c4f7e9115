import { gossipsub } from '@libp2p/gossipsub'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { testTopicsOnGossipsub } from './gossip-suite.js'

testTopicsOnGossipsub(() => ({ createLibp2p, gossipsub, identify, noise, tcp, yamux }))
