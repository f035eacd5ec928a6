//! Asks about the rows of a list, many at once.

use refrain::{
    client::{Client, Error},
    proto::v1::CheckRequest,
};
use refrain_table::{
    Form, Row,
    sorted::{Sorted, is_of_the_row, questions},
};

use crate::cli::preferences::check::decided;

/// Asks `question` about each person. Fails if an answer is missing for another reason than the row itself.
pub async fn sort(
    client: Client,
    question: CheckRequest,
    form: Form,
    mut rows: Vec<Row>,
) -> Result<Sorted, Error> {
    let questions = questions(&mut rows, &question);
    let answers = if questions.is_empty() {
        Vec::new()
    } else {
        client.batch_check(questions).await
    };
    let answers = answers.into_iter().map(|answer| match decided(answer) {
        Ok(answer) => Ok(Ok(answer)),
        Err(error) if is_of_the_row(error.reason()) => {
            Ok(Err((error.reason().to_owned(), error.message().to_owned())))
        }
        Err(error) => Err(error),
    });
    let mut sorted = Sorted::default();
    sorted.add(rows, answers.collect::<Result<_, _>>()?, form);
    Ok(sorted)
}
