export { MessageRefusedError, type RefusalCode } from './refusal.js'
export {
  topics,
  type MessageHandler,
  type PubSub,
  type PubSubMessage,
  type RefusedBroadcast,
  type TopicMessage,
  type TopicOptions,
  type Topics,
  type TopicsInit
} from './service.js'
export { topic, type Codec, type Topic } from './topic.js'
