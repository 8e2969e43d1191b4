//! What hosts know together: what they tell each other, who is heard, and what follows from it. Values only; `services` acts on them.

pub mod carriers;
pub mod evidence;
pub mod orders;
pub mod peers;
pub mod sick;
