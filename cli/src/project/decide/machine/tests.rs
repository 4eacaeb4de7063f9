//! Seeded histories of two projects on two clusters. [`world`] has the files and the clusters, and
//! [`command`] runs the machine on them. [`laws`] checks each order against what the world knows.

mod command;
mod laws;
mod world;

use std::collections::BTreeMap;

use self::{
    command::{DrawnCommand, Tally},
    world::{Dice, World},
};

const STEPS: usize = 6;

#[test]
fn no_history_breaks_a_law() {
    let histories =
        if std::env::var_os("SWITCHYARD_EXHAUSTIVE").is_some() { 10_000 } else { 1_000 };
    let mut tally = Tally::new();
    for seed in 0..histories {
        let mut dice = Dice::new(seed);
        let mut world = World::draw(&mut dice);
        for _ in 0..STEPS {
            if dice.chance(60) {
                world.edit(&mut dice);
            }

            let command = DrawnCommand::draw(&world, &mut dice);
            if let Err(broken) = run_or_kill(&command, &mut world, &mut dice, &mut tally) {
                panic!("seed {seed}: {broken}\n{command:?}\n{:#?}", world.files);
            }
        }
    }

    // The laws would also hold for a machine that does nothing, or for histories that draw nothing.
    for what in [
        "pruned",
        "pruned in its run",
        "spared",
        "undeployed",
        "held",
        "unplanned",
        "too many",
        "refused",
        "shared",
        "left to another",
        "went back",
        "resumed",
        "not ready",
        "killed",
    ] {
        assert!(tally.get(what).is_some_and(|&count| count >= 3), "{what}: {tally:?}");
    }
}

/// Runs a command. Sometimes it is killed first, and must then end as an undisturbed one does.
fn run_or_kill(
    command: &DrawnCommand,
    world: &mut World,
    dice: &mut Dice,
    tally: &mut Tally,
) -> Result<(), String> {
    // No record shows whether a command was killed in its last look, or had ended.
    let has_dead = world.records.values().any(|record| record.is_dead);
    if has_dead || !command.is_repeatable() || !dice.chance(50) {
        return command.run(world, dice, None, tally);
    }

    let mut undisturbed = world.clone();
    command.run(&mut undisturbed, dice, None, &mut BTreeMap::new())?;

    let killed_after = dice.below(5);
    command.run(world, dice, Some(killed_after), tally)?;
    if world.was_killed {
        command.run(world, dice, None, tally)?;
    }

    if world.contents() == undisturbed.contents() {
        Ok(())
    } else {
        Err(format!("after a kill {:?}, and else {:?}", world.contents(), undisturbed.contents()))
    }
}
