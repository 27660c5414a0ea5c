package edition

// PositiveClasses is a rule of edition 9. A split chooses the positive one of two classes by their names and frequencies,
// unless it lists them; see model.ChoosePositive. In earlier editions, it is the class that sorts last.
const PositiveClasses Edition = 9
